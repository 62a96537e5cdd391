executable('fsbench', files('fsbench.c'), dependencies: dependency('threads'))
executable('store_bench', files('store_bench.c', 'store_bench_data.c', 'store_bench_flush.c',
  'store_bench_full.c', 'store_bench_growth.c', 'store_bench_pause.c', 'store_bench_small.c'),
  include_directories: inc, link_with: [store_lib, env_lib, format_lib, base_lib], dependencies: unrun)
executable('wire_bench', files('wire_bench.c'), include_directories: inc,
  link_with: [env_lib, format_lib, base_lib])
executable('pack_bench', files('pack_bench.c'), include_directories: inc, link_with: [pack_lib, base_lib])
executable('fast_bench', files('fast_bench.c'), include_directories: include_directories('../include'),
  link_with: libclaudefs, dependencies: dependency('threads'))
executable('onesided_bench', files('onesided_bench.c'), include_directories: inc, link_with: [env_lib, format_lib, base_lib])
libnfs = dependency('libnfs', required: false, include_type: 'system') # ./dev deps installs it
if libnfs.found()
  executable('nfs_bench', files('nfs_bench.c'), dependencies: libnfs)
endif
