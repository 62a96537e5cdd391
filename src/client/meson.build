client_lib = static_library('client', files(
  'accessed.c', 'ahead.c', 'behind.c', 'cache.c', 'cache_log.c', 'call.c', 'client.c', 'closing.c', 'data_io.c', 'deadlock.c', 'delegated.c', 'delegated_verbs.c', 'delegation.c', 'direct.c', 'dirty.c', 'dropped.c', 'held.c', 'held_open.c', 'held_pages.c', 'held_recall.c', 'holes.c', 'inode.c', 'kept.c', 'kept_unsent.c', 'known.c', 'known_pages.c', 'lazy.c', 'locker.c', 'loss.c', 'may.c', 'meta_call.c',
  'op_append.c', 'op_copy.c', 'op_create.c', 'op_feed.c', 'op_fsync.c', 'op_link.c', 'op_lock.c', 'op_lookup.c', 'op_open.c', 'op_read.c',
  'op_quota.c', 'op_readdir.c', 'op_setattr.c', 'op_share.c', 'op_syncfs.c', 'op_trash.c', 'op_volume.c', 'op_where.c', 'part.c', 'pass.c', 'past.c',
  'op_fallocate.c', 'op_write.c', 'op_xattr.c', 'path.c', 'pins.c', 'posix.c', 'relaxed.c', 'release.c', 'shards.c', 'ship.c', 'slot.c', 'steps.c', 'turn.c',
), include_directories: inc, link_with: pack_lib)

fake_server = static_library('fake_server_test', files('fake_server_test.c', 'recall_test.c', 'step_test.c'),
  include_directories: inc, dependencies: [scenes, cmocka])
foreach name : ['client', 'client_behind', 'client_dirty', 'client_failure', 'client_held', 'client_inline', 'client_silent', 'client_slow', 'kept']
  test(name.replace('_', '-'), executable(name + '_test', files(name + '_test.c'),
    include_directories: inc, link_with: [fake_server, client_lib, net_lib, map_lib, env_lib, format_lib, base_lib],
    dependencies: [scenes, cmocka]), suite: 'unit')
endforeach
