# A program of the kind that users write: it has only the public header. test/system/library.py runs it.
executable('library_check', files('check.c', 'calls.c', 'ends.c', 'extremes.c', 'host.c', 'lanes.c', 'rights.c', 'ring.c', 'together.c'),
  include_directories: include_directories('../../include'), link_with: libclaudefs, dependencies: [unrun, dependency('threads')])
executable('library_fabric', files('fabric.c'), include_directories: include_directories('../../include'), link_with: libclaudefs)
