store_lib = static_library('store', files(
  'batch.c', 'cache.c', 'check.c', 'checkpoint.c', 'clean_segment.c', 'cleaner.c', 'dump.c', 'extent.c',
  'extent_walk.c', 'fill.c', 'iter.c', 'journal.c',
  'journal_wait.c', 'memtable.c', 'node.c', 'node_clean.c', 'prepared.c', 'read_ahead.c', 'recover.c',
  'scan.c', 'scrub.c', 'scrub_recovery.c',
  'segment.c',
  'space.c', 'store.c', 'superblock.c', 'tree.c', 'tree_merge.c', 'zone.c',
), include_directories: inc, link_with: [base_lib, format_lib, env_lib])

store_test_device = static_library('device_test', files('store_test_device.c'), include_directories: inc,
  dependencies: [cmocka])
foreach name : ['checkpoint', 'cleaner', 'damage', 'extent', 'fill', 'full', 'journal', 'level', 'linux', 'memory', 'memtable', 'model', 'read_only',
              'scrub',
              'scrub_recovery', 'tree']
  test_program = executable('store_@0@_test'.format(name), files(name + '_test.c'),
    include_directories: inc, link_with: [store_test_device, store_lib, env_lib, format_lib, base_lib],
    dependencies: [cmocka])
  test('store-' + name, test_program, suite: 'unit')
  if name not in ['fill', 'linux', 'memory', 'memtable'] # the same on a zoned device; a segment has two zones, or four
    test('store-zoned-' + name, test_program, suite: 'unit', env: ['STORE_TEST_ZONE_KIB=512'])
    test('store-zoned4-' + name, test_program, suite: 'unit', env: ['STORE_TEST_ZONE_KIB=256'])
  endif
  if name in ['checkpoint', 'cleaner', 'fill', 'journal', 'model'] # the same on an encrypted device
    test('store-encrypted-' + name, test_program, suite: 'unit', env: ['STORE_TEST_ENCRYPTED=1'])
  endif
  if name == 'model'
    test('store-encrypted-zoned-' + name, test_program, suite: 'unit',
      env: ['STORE_TEST_ENCRYPTED=1', 'STORE_TEST_ZONE_KIB=512'])
  endif
endforeach
