# Whole clusters in one process; see cluster.h.
cluster_lib = static_library('cluster', files('cluster.c', 'cluster_fsck.c', 'forger.c', 'meta_model.c', 'noise.c', 'pair.c', 'pair_users.c',
  'pinner.c', 'plain_file.c', 'scale_grow.c', 'scale_world.c', 'tier_run.c', 'tree.c'), include_directories: inc)
sim_libs = [cluster_lib, node_lib, client_lib, meta_lib, data_lib, group_lib, map_lib, raft_lib, store_lib,
            net_lib, env_lib, format_lib, base_lib]
foreach name : ['backup', 'blackout', 'cells', 'copies', 'dense', 'grow', 'hosts', 'mend', 'pause', 'refill', 'shape', 'wide']
  test('sim-' + name, executable(name + '_test', files(name + '_test.c'),
    include_directories: inc, link_with: sim_libs, dependencies: [scenes, isal, xxhash]), suite: 'unit',
    timeout: 300)
endforeach
foreach name : ['meta_model', 'meta_posix', 'meta_stress', 'meta_txn']
  test('sim-' + name, executable(name + '_test', files(name + '_test.c'),
    include_directories: inc, link_with: sim_libs, dependencies: [scenes, isal, xxhash]),
    suite: 'unit', timeout: 300)
endforeach
foreach name : ['accessed', 'ahead', 'answer', 'asleep', 'behind', 'between', 'border', 'cache', 'clock', 'closed', 'cold', 'crowd', 'cut', 'door', 'ended', 'fence', 'first', 'fixed', 'fsck', 'halfway', 'halves', 'holes', 'hour', 'isolated', 'job', 'keys', 'lasting', 'limits', 'links', 'locks', 'mapped', 'numbers', 'order', 'overlap', 'overtaken', 'past', 'quota', 'ranges', 'ranks', 'recall', 'relay', 'relocate', 'reopen', 'retain', 'rewrite', 'rot', 'running', 'schedule', 'session', 'share', 'sharers', 'slow', 'squeeze', 'stranger', 'strays', 'stream', 'thaw', 'times', 'trash', 'trim', 'turn', 'unfinished', 'unsure', 'walk', 'whole', 'xattr', 'yield']
  test('sim-' + name, executable(name + '_test', files(name + '_test.c'),
    include_directories: inc, link_with: sim_libs, dependencies: [scenes, isal, xxhash]), suite: 'unit',
    timeout: 120)
endforeach
foreach name : ['tier', 'tier_slow']
  test('sim-' + name, executable(name + '_test', files(name + '_test.c'),
    include_directories: inc, link_with: sim_libs, dependencies: [scenes, isal, xxhash]), suite: 'unit',
    timeout: 300)
endforeach
foreach name : ['clone', 'snapshot']
  test('sim-' + name, executable(name + '_test', files(name + '_test.c'),
    include_directories: inc, link_with: sim_libs, dependencies: [scenes, isal, xxhash]), suite: 'unit',
    timeout: 120)
endforeach
foreach name : ['levels', 'sites', 'site_applier', 'site_join', 'site_line', 'site_merge', 'site_rules', 'site_share', 'split']
  test('sim-' + name, executable(name + '_test', files(name + '_test.c'),
    include_directories: inc, link_with: sim_libs, dependencies: [scenes, isal, xxhash]), suite: 'unit',
    timeout: 300)
endforeach
test('sim-delegation', executable('delegation_test', files('delegation_storm.c', 'delegation_test.c'),
  include_directories: inc, link_with: sim_libs, dependencies: [scenes, isal, xxhash]), suite: 'unit', timeout: 300)
test('sim-pins', executable('pins_test', files('pins_run.c', 'pins_storm.c', 'pins_test.c'),
  include_directories: inc, link_with: sim_libs, dependencies: [scenes, isal, xxhash]), suite: 'unit', timeout: 300)
test('sim-exports', executable('exports_test', files('exports_test.c'), include_directories: inc,
  link_with: [session_lib] + sim_libs, dependencies: [scenes, isal, xxhash, jansson, resolv]), suite: 'unit', timeout: 120)
test('sim-nfs', executable('nfs_test', xdr_headers, files('nfs_test.c'), include_directories: inc,
  link_with: [front_nfs_lib] + sim_libs, dependencies: [scenes, isal, xxhash, tirpc]), suite: 'unit', timeout: 120)
world_lib = static_library('world', files('atlas.c', 'blackout.c', 'cell.c', 'changes.c', 'everything.c',
  'files.c', 'files_lossy.c', 'kernel.c', 'kernel_device.c', 'kernel_mount.c', 'kernel_pages.c', 'linear.c', 'load_append.c', 'load_durable.c',
  'load_copies.c', 'load_entries.c', 'load_fill.c', 'load_files.c', 'load_locks.c', 'load_misses.c', 'load_mounts.c', 'load_names.c', 'load_packs.c', 'load_readers.c', 'load_scratch.c', 'load_snapshots.c', 'load_split.c',
  'load_stranger.c', 'load_tail.c', 'load_tier.c', 'load_trash.c', 'load_users.c', 'names.c', 'reach.c', 'readers.c',
  'rights.c', 'run.c', 'scenario.c', 'stalls.c', 'upgrade.c',
  'world.c'), include_directories: inc)
claudefs_sim = executable('claudefs_sim', files('main.c'), include_directories: inc,
  link_with: [world_lib, front_fuse_lib] + sim_libs, dependencies: [isal, xxhash])
test('sim-lease', executable('lease_test', files('lease_test.c'), include_directories: inc,
  link_with: [world_lib, front_fuse_lib] + sim_libs, dependencies: [scenes, isal, xxhash]), suite: 'unit', timeout: 120)
foreach name, more : {'pages': [], 'sizes': ['sizes_scenes.c']}
  test('sim-' + name, executable(name + '_test', files(name + '_test.c', more), include_directories: inc,
    link_with: [world_lib, front_fuse_lib] + sim_libs, dependencies: [scenes, isal, xxhash]), suite: 'unit', timeout: 120)
endforeach
test('sim-linear', executable('linear_test', files('linear_test.c'), include_directories: inc,
  link_with: [world_lib] + sim_libs, dependencies: [scenes, isal, xxhash, cmocka]),
  suite: 'unit')
test('sim-scale', executable('scale', files('scale.c'),
  include_directories: inc, link_with: sim_libs, dependencies: [scenes, isal, xxhash]), suite: 'unit',
  timeout: 300)
test('sim-scale-dir', executable('scale_dir', files('scale_dir.c'), include_directories: inc,
  link_with: sim_libs, dependencies: [scenes, isal, xxhash]), suite: 'unit', timeout: 300)
test('sim-scale-packs', executable('scale_packs', files('scale_packs.c'),
  include_directories: inc, link_with: sim_libs, dependencies: [scenes, isal, xxhash]), suite: 'unit',
  timeout: 300)
test('sim-group_load', executable('group_load_test', files('group_load_test.c'), include_directories: inc,
  link_whole: group_fixture, link_with: [group_lib, map_lib, store_lib, net_lib, env_lib, format_lib, base_lib],
  dependencies: [scenes, cmocka, isal]), suite: 'unit')
