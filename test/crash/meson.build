# The store against power loss at any moment; see README.md.
executable('crash', files('crash.c', 'image.c', 'machine.c', 'owner.c', 'verify.c', 'workload.c'),
  include_directories: inc, link_with: [store_lib, env_lib, format_lib, base_lib], dependencies: unrun)
