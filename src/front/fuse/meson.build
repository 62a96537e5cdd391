front_fuse_lib = static_library('front_fuse', files(
  'acls.c', 'again.c', 'append.c', 'aside.c', 'changed.c', 'deputy.c', 'ending.c', 'feature.c', 'fuse.c', 'handle.c', 'idmap.c', 'inodes.c', 'keep.c', 'keep_fd.c', 'keep_resume.c', 'label.c', 'latch.c', 'links.c', 'metrics.c', 'mount.c', 'moved.c', 'names.c', 'notifier.c', 'notify.c',
  'op_attr.c', 'op_dir.c', 'op_file.c', 'op_ioctl.c', 'op_lock.c', 'op_name.c', 'op_open.c', 'owner.c', 'patience.c', 'pins.c', 'place.c', 'queues.c', 'releases.c', 'request.c', 'rights.c',
  'share.c', 'share_ring.c', 'share_window.c', 'short_read.c', 'silence.c', 'sizes.c', 'stragglers.c', 'sure.c', 'tail.c', 'through.c', 'valid.c', 'visit.c', 'visitor.c',
), include_directories: inc)

foreach name, file : {'front-fuse': 'fuse_test.c', 'front-fuse-caller': 'caller_test.c', 'front-fuse-lock': 'lock_test.c',
    'front-keep': 'keep_test.c', 'front-fuse-label': 'label_test.c', 'front-fuse-names': 'names_test.c',
    'front-keep-moment': 'keep_moment_test.c', 'front-fuse-changed': 'changed_test.c',
    'front-fuse-feature': 'feature_test.c', 'front-fuse-metrics': 'metrics_test.c', 'front-fuse-pins': 'pins_test.c',
    'front-fuse-open': 'open_test.c', 'front-fuse-notify': 'notify_test.c', 'front-fuse-share': 'share_test.c',
    'front-fuse-deputy': 'deputy_test.c', 'front-fuse-sure': 'sure_test.c', 'front-fuse-valid': 'valid_test.c',
    'front-fuse-moved': 'moved_test.c', 'front-fuse-append': 'append_test.c',
    'front-fuse-seek': 'seek_test.c', 'front-fuse-links': 'links_test.c',
    'front-fuse-growth': 'growth_test.c', 'front-fuse-notifier': 'notifier_test.c'}
  test(name, executable(name.underscorify() + '_test', files(file), include_directories: inc,
    link_with: [fake_server, front_fuse_lib, client_lib, net_lib, map_lib, env_lib, format_lib, base_lib],
    dependencies: [scenes, cmocka]), suite: 'unit',
    timeout: name.startswith('front-keep') ? 90 : 30) # with sanitizers, these have taken a minute
endforeach
