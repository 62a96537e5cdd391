data_lib = static_library('data', files(
  'allocate.c', 'append.c', 'apply.c', 'away.c', 'cap.c', 'cell.c', 'cell_ask.c', 'cell_place.c', 'check.c', 'cool.c', 'copy.c', 'cut.c', 'direct.c', 'door.c', 'extent.c', 'far.c', 'find.c', 'fsck.c', 'hold.c', 'job.c', 'lock.c', 'look.c', 'lost.c', 'move.c', 'pack_keep.c', 'packed.c',
  'packer.c', 'past.c', 'prints.c', 'read.c', 'repair.c',
  'replay.c', 'rest.c', 'restore.c', 'route.c', 'scrub.c', 'seek.c', 'service.c', 'share.c', 'snapshots.c', 'stream.c', 'stripe.c', 'take.c', 'where.c', 'write.c',
  'blob.c', 'fetch.c', 'tier.c', 'tier_admin.c', 'tier_job.c', 'tier_policy.c', 'tier_queue.c',
), include_directories: inc, link_with: [pack_lib, object_lib, base_lib])
test('data-fake', executable('data_fake_test', files('data_test.c', 'data_model.c', 'data_fake_group.c',
  'data_fake_store.c'),
  include_directories: inc, link_with: [data_lib, env_lib, format_lib, base_lib],
  dependencies: [cmocka]), suite: 'unit')
test('data-snapshots', executable('data_snapshots_test', files('snapshots_test.c'), include_directories: inc,
  link_with: [data_lib, env_lib, format_lib, base_lib], dependencies: [cmocka]), suite: 'unit')
test('data-tier_queue', executable('data_tier_queue_test', files('tier_queue_test.c', 'tier_queue.c'),
  include_directories: inc, dependencies: [cmocka]), suite: 'unit')
test('data-replay', executable('data_replay_test', files('replay_test.c', 'data_model.c',
  'data_fake_group.c', 'data_fake_store.c'), include_directories: inc,
  link_with: [data_lib, env_lib, format_lib, base_lib], dependencies: [cmocka]), suite: 'unit')
test('data-hold', executable('data_hold_test', files('hold_test.c', 'data_model.c', 'data_stores.c',
  'data_fake_group.c'),
  include_directories: inc,
  link_with: [data_lib, store_lib, env_lib, format_lib, base_lib], dependencies: [cmocka]),
  suite: 'unit')
test('data-store', executable('data_store_test', files('data_store_test.c', 'data_model.c', 'data_stores.c',
  'data_fake_group.c'), include_directories: inc,
  link_with: [data_lib, store_lib, env_lib, format_lib, base_lib], dependencies: [cmocka]),
  suite: 'unit', timeout: 120)
test('data-scrub', executable('data_scrub_test', files('scrub_test.c', 'data_model.c', 'data_stores.c',
  'data_fake_group.c'), include_directories: inc,
  link_with: [data_lib, store_lib, env_lib, format_lib, base_lib], dependencies: [cmocka]),
  suite: 'unit')
test('data-cluster', executable('data_cluster_test', files('data_cluster_test.c'),
  include_directories: inc,
  link_with: [data_lib, group_lib, map_lib, raft_lib, store_lib, net_lib, env_lib, format_lib, base_lib],
  dependencies: [cmocka, isal, xxhash]), suite: 'unit', timeout: 120)
