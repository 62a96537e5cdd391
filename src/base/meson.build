base_files = files('assert.c', 'buf.c', 'crc32c.c', 'errors.c', 'hash.c', 'hex.c', 'histogram.c', 'htable.c', 'log.c', 'mem.c', 'siphash.c', 'stock.c')
if get_option('plants')
  base_files += files('plant.c')
endif
base_lib = static_library('base', base_files, include_directories: inc, implicit_include_directories: false,
  dependencies: [isal, xxhash])
test('base', executable('base_test', files('base_test.c'), include_directories: inc,
  link_with: base_lib, dependencies: [scenes, cmocka]), suite: 'unit')
