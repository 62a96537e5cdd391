golden = executable('golden', files('archive.c', 'golden.c', 'messages.c', 'tree.c'),
  include_directories: inc, link_with: sim_libs, dependencies: [isal, xxhash, zstd])
test('golden', golden, args: [meson.current_source_dir()], suite: 'unit', timeout: 120)
