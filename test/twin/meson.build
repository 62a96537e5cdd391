# Several mounts of one file system against one local file system; see twin.c.
twin = executable('twin', files('append.c', 'calls.c', 'concurrent.c', 'list.c', 'registers.c',
  'sequence.c', 'twin.c', 'worker.c', '../sim/linear.c'), include_directories: inc, link_with: base_lib)
# A local file system, reached by two paths, has no differences; a planted fault is found.
# 10001 operations are two rounds of each kind. The others end when their fault is found.
foreach fault : ['none', 'stale', 'append', 'create', 'list']
  length = fault == 'none' ? ['--ops', '10001'] : ['--minutes', '1']
  test('twin-' + fault, twin, args: [length, '--plant', fault, meson.current_build_dir(),
    meson.current_build_dir()], suite: 'unit', timeout: 120)
endforeach
# Programs that work on one file at once; see crew.h.
foreach name : ['cells', 'ends', 'room']
  executable(name, files(name + '.c', 'crew.c'), include_directories: inc, link_with: base_lib)
endforeach
