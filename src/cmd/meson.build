configure_file(output: 'version.h', configuration: {'CLAUDEFS_VERSION': '"@0@"'.format(meson.project_version()),
  'CLAUDEFS_LIBDIR': '"@0@"'.format(get_option('libdir')),
  'CLAUDEFS_PRELOAD_DIR': '"@0@"'.format(get_option('prefix') / get_option('libdir') / 'claudefs')})
cmd_lib = static_library('cmd', files(
  'audit.c', 'bucket_admin.c', 'bucket_restore.c', 'command.c', 'demo.c', 'demo_dir.c', 'demo_nodes.c', 'demo_up.c', 'device.c', 'device_check.c', 'device_find.c',
  'device_probe.c', 'device_watch.c', 'heap_watch.c', 'dir_names.c', 'file_change.c', 'file_copy.c', 'file_path.c', 'file_show.c', 'files.c', 'format.c', 'format_command.c',
  'fsck.c', 'copies_admin.c', 'group_admin.c', 'join.c', 'keeper.c', 'key_admin.c', 'key_rights.c', 'keys.c', 'mount.c', 'mount_cache.c', 'mount_helper.c', 'mount_options.c',
  'complete.c', 'dispatch.c', 'run.c', 'fstab.c', 'mount_fstab.c', 'service.c', 'supervisor.c', 'uninstall.c', 'uninstall_server.c', 'unsent.c',
  'doctor.c', 'doctor_devmem.c', 'doctor_machine.c', 'doctor_net.c', 'doctor_nfs.c', 'doctor_onc.c', 'explain.c', 'file_info.c', 'job_admin.c', 'machine.c', 'redact.c', 'support.c',
  'export_admin.c', 'export_folder.c', 'export_terms.c',
  'conflict.c', 'conflict_restore.c', 'hook.c', 'site_admin.c', 'site_state.c', 'site_token.c', 'status_site.c',
  'import.c', 'import_bucket.c', 'import_file.c', 'import_local.c',
  'monitor.c', 'monitor_page.c', 'stats.c', 'status_page.c', 'top.c', 'trace.c', 'trace_paths.c', 'trace_print.c',
  'mount_point.c', 'mount_serve.c', 'mount_servers.c', 'mount_show.c', 'node_admin.c', 'object_options.c', 'process.c', 'quota_admin.c',
  'program_log.c', 'report.c', 'restore_compare.c', 'restore_inode.c', 'serve.c', 'session.c', 'snapshot_admin.c', 'snapshot_clone.c',
  'snapshot_diff.c', 'snapshot_restore.c', 'status.c', 'status_ask.c', 'status_device.c', 'status_fabric.c', 'status_packs.c', 'status_print.c',
  'status_tier.c', 'targets.c', 'tier_admin.c', 'trash_admin.c', 'upgrade.c', 'volume_admin.c', 'volume_setting.c',
), include_directories: inc, implicit_include_directories: false, dependencies: [unrun, jansson, blkid])

cmd_libs = [cmd_lib, session_lib, node_lib, site_lib, front_fuse_lib, front_http_lib, client_lib, meta_lib, data_lib, group_lib, map_lib,
            raft_lib, store_lib, net_lib, object_lib, env_lib, format_lib, base_lib]
cmd_deps = [jansson, uring, isal, xxhash, blkid, resolv]
executable('claudefs', files('claudefs.c'), include_directories: inc, link_with: cmd_libs,
  dependencies: cmd_deps, install: true)
foreach type : ['claudefs', 'fuse.claudefs'] # as in fstab; as the kernel says, for mount -o remount
  install_symlink('mount.' + type, install_dir: get_option('mount_helper_dir'),
    pointing_to: get_option('prefix') / get_option('bindir') / 'claudefs')
endforeach
claudefsd = executable('claudefsd', files('claudefsd.c'), include_directories: inc, link_with: cmd_libs,
  dependencies: cmd_deps, install: true, install_dir: get_option('sbindir'))
executable('claudefs-nfs', files('claudefs_nfs.c'), include_directories: inc, link_with: [front_nfs_lib] + cmd_libs,
  dependencies: cmd_deps, install: true, install_dir: get_option('sbindir'))

# for test/system/halted.py
executable('claudefsd_halting', files('../../test/system/halting.c'), objects: claudefsd.extract_objects('claudefsd.c'),
  include_directories: inc, link_with: cmd_libs, link_args: '-Wl,--wrap=data_apply', dependencies: cmd_deps)

test('cmd', executable('cmd_test', files('cmd_test.c'), include_directories: inc,
  link_with: cmd_libs, dependencies: cmd_deps + [scenes, cmocka]),
  suite: 'unit')
test('cmd-trace-paths', executable('trace_paths_test', files('trace_paths.c', 'trace_paths_test.c'),
  include_directories: inc, link_with: base_lib, dependencies: [scenes, cmocka, xxhash]), suite: 'unit')
test('hook', executable('hook_test', files('hook_test.c'), include_directories: inc,
  link_with: cmd_libs, dependencies: cmd_deps + [scenes, cmocka]),
  suite: 'unit')
