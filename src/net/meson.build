net_lib = static_library('net', files('jam.c', 'pulse.c', 'reach.c', 'relay.c', 'rpc.c', 'rpc_client.c', 'rpc_conn.c', 'rpc_door.c',
  'rpc_fabric.c', 'rpc_hello.c', 'rpc_metrics.c', 'rpc_server.c', 'rpc_top.c', 'rpc_trace.c', 'stamp.c', 'way.c', 'throttle.c'), include_directories: inc, link_with: [base_lib, format_lib])

test('net-stamp', executable('net_stamp_test', files('stamp.c', 'stamp_test.c'), include_directories: inc, link_with: [env_lib, format_lib, base_lib],
  dependencies: [scenes, cmocka]), suite: 'unit')
foreach name : ['rpc', 'door']
  test('net-' + name, executable('net_@0@_test'.format(name), files(name + '_test.c'),
    include_directories: inc, link_with: [net_lib, env_lib, format_lib, base_lib],
    link_args: name == 'rpc' ? ['-Wl,--wrap=fabric_ask_after', '-Wl,--wrap=fabric_wish'] : [],
    dependencies: [scenes, cmocka, isal, xxhash, uring, openssl]), suite: 'unit')
endforeach
