format_lib = static_library('format', files('disk_cipher.c', 'disk_store.c', 'metric.c', 'posix_acl.c', 'range_lock.c', 'rpc.c', 'shard.c', 'sparse.c', 'split.c', 'wire_header.c'),
  include_directories: inc, link_with: base_lib)
test('format', executable('format_test', files('file_time_test.c'), include_directories: inc,
  link_with: format_lib, dependencies: [scenes, cmocka]), suite: 'unit')
test('format-acl', executable('posix_acl_test', files('posix_acl_test.c'), include_directories: inc,
  link_with: format_lib, dependencies: [scenes, cmocka]), suite: 'unit')
test('format-sparse', executable('sparse_test', files('sparse_test.c'), include_directories: inc,
  link_with: format_lib, dependencies: [scenes, cmocka]), suite: 'unit')
