site_lib = static_library('site', files('admin.c', 'collect.c', 'conflict.c', 'fetch.c', 'frame.c', 'heard.c', 'line.c', 'merge.c',
  'merge_border.c', 'merge_name.c', 'merge_tree.c', 'offer.c', 'report.c', 'seed.c', 'serve.c', 'site.c', 'step.c',
  'unsent.c'),
  include_directories: inc, link_with: client_lib)
