pack_lib = static_library('pack', files('alike.c', 'bundle.c', 'code.c', 'squeeze.c'), include_directories: inc, link_with: base_lib,
  dependencies: [isal, lz4, zstd])
test('pack-code', executable('pack_code_test', files('code_test.c'), include_directories: inc,
  link_with: pack_lib, dependencies: [cmocka]), suite: 'unit')
test('pack-squeeze', executable('pack_squeeze_test', files('squeeze_test.c'), include_directories: inc,
  link_with: pack_lib, dependencies: [cmocka]), suite: 'unit')
test('pack-alike', executable('pack_alike_test', files('alike_test.c'), include_directories: inc,
  link_with: pack_lib, dependencies: [cmocka]), suite: 'unit')
