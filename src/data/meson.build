data_lib = static_library('data', files(
  'allocate.c', 'append.c', 'apply.c', 'away.c', 'cap.c', 'cell.c', 'cell_ask.c', 'cell_place.c', 'check.c', 'cool.c', 'copy.c', 'cut.c', 'direct.c', 'door.c', 'extent.c', 'far.c', 'find.c', 'fsck.c', 'hold.c', 'job.c', 'lock.c', 'look.c', 'lost.c', 'move.c', 'pack_keep.c', 'packed.c',
  'packer.c', 'past.c', 'prints.c', 'read.c', 'repair.c',
  'replay.c', 'rest.c', 'restore.c', 'route.c', 'scrub.c', 'seek.c', 'service.c', 'share.c', 'snapshots.c', 'stream.c', 'stripe.c', 'take.c', 'where.c', 'write.c',
  'blob.c', 'fetch.c', 'tier.c', 'tier_admin.c', 'tier_job.c', 'tier_policy.c', 'tier_queue.c',
), include_directories: inc, link_with: [pack_lib, object_lib, base_lib])

# The model of a file's bytes runs on a fake group, whose store is a fake or a real one.
data_fixture = static_library('data_fixture_test', files('data_model.c', 'data_fake_group.c'), include_directories: inc,
  dependencies: [cmocka])
data_fake_store = static_library('data_fake_store_test', files('data_fake_store.c'), include_directories: inc, dependencies: [cmocka])
data_stores = static_library('data_stores_test', files('data_stores.c'), include_directories: inc, dependencies: [cmocka])
foreach name, file : {'fake': 'data_test.c', 'replay': 'replay_test.c'}
  test('data-' + name, executable('data_@0@_test'.format(name), files(file), include_directories: inc,
    link_whole: [data_fixture, data_fake_store], link_with: [data_lib, env_lib, format_lib, base_lib],
    dependencies: [scenes, cmocka]), suite: 'unit')
endforeach
foreach name, file : {'hold': 'hold_test.c', 'scrub': 'scrub_test.c', 'store': 'data_store_test.c'}
  test('data-' + name, executable('data_@0@_test'.format(name), files(file), include_directories: inc,
    link_whole: [data_fixture, data_stores], link_with: [data_lib, store_lib, env_lib, format_lib, base_lib],
    dependencies: [scenes, cmocka]), suite: 'unit', timeout: 120)
endforeach
test('data-snapshots', executable('data_snapshots_test', files('snapshots_test.c'), include_directories: inc,
  link_with: [data_lib, env_lib, format_lib, base_lib], dependencies: [scenes, cmocka]), suite: 'unit')
test('data-tier_queue', executable('data_tier_queue_test', files('tier_queue_test.c', 'tier_queue.c'),
  include_directories: inc, dependencies: [scenes, cmocka]), suite: 'unit')
test('data-cluster', executable('data_cluster_test', files('data_cluster_test.c'),
  include_directories: inc,
  link_with: [data_lib, group_lib, map_lib, raft_lib, store_lib, net_lib, env_lib, format_lib, base_lib],
  dependencies: [cmocka, isal, xxhash]), suite: 'unit', timeout: 120)
