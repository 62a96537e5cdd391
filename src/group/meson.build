group_lib = static_library('group', files(
  'access.c', 'apply.c', 'check.c', 'configure.c', 'flush.c', 'fsck.c', 'halt.c', 'host.c',
  'install.c', 'job.c', 'join.c', 'leave.c', 'log.c', 'member.c', 'metrics.c', 'order.c', 'overlay.c', 'recover.c',
  'replicate.c', 'scan.c', 'state.c'), include_directories: inc, link_with: [base_lib, format_lib])
group_fixture = static_library('fixture_test', files('group_fixture.c', 'group_fixture_map.c', 'group_fixture_room.c'),
  include_directories: inc, dependencies: [cmocka])
test_libs = [group_lib, map_lib, store_lib, net_lib, env_lib, format_lib, base_lib]
test('group', executable('group_test', files('group_test.c'),
  include_directories: inc, link_whole: group_fixture, link_with: test_libs, dependencies: [scenes, cmocka, isal]), suite: 'unit',
  timeout: 120)
test('group-order', executable('order_test', files('order_test.c', 'group_fixture_room.c'), include_directories: inc,
  link_with: test_libs, dependencies: [scenes, cmocka, isal]), suite: 'unit')
test('group-flush', executable('group_flush_test', files('flush_test.c'),
  include_directories: inc, link_whole: group_fixture, link_with: test_libs, dependencies: [scenes, cmocka, isal]), suite: 'unit')
test('group-member', executable('group_member_test', files('member_test.c'),
  include_directories: inc, link_whole: group_fixture, link_with: test_libs, dependencies: [scenes, cmocka, isal]), suite: 'unit')
test('group-install', executable('group_install_test', files('install_test.c'),
  include_directories: inc, link_whole: group_fixture, link_with: test_libs, dependencies: [scenes, cmocka, isal]), suite: 'unit')
test('group-halt', executable('group_halt_test', files('halt_test.c'),
  include_directories: inc, link_whole: group_fixture, link_with: test_libs, dependencies: [scenes, cmocka, isal]), suite: 'unit')
test('group-storm', executable('group_storm_test', files('group_fixture.c', 'group_storm_map.c', 'group_fixture_room.c',
  'group_storm_test.c'), include_directories: inc, link_with: test_libs, dependencies: [isal]),
  suite: 'unit', timeout: 180)
