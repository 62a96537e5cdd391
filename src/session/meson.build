session_lib = static_library('session', files(
  'demo_dir.c', 'keys.c', 'peers.c', 'seeds.c', 'seeds_url.c', 'serve_dir.c', 'session.c', 'text.c', 'text_file.c',
), include_directories: inc, implicit_include_directories: false, dependencies: [jansson, resolv])
