golden = executable('golden', xdr_headers, files('archive.c', 'bucket.c', 'disks.c', 'features.c', 'golden.c',
  'handle.c', 'line.c', 'locks.c', 'messages.c', 'run.c', 'sites.c', 'stores.c', 'tree.c'), include_directories: inc,
  link_with: [front_nfs_lib] + sim_libs, dependencies: [scenes, isal, xxhash, zstd, tirpc])
test('golden', golden, args: [meson.current_source_dir()], suite: 'unit', timeout: 120)
