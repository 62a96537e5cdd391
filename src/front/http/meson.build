page_files = custom_target('page_files', output: 'page_files.c',
  input: files('page/icon.svg', 'page/index.html', 'page/main.js', 'page/plot.js', 'page/style.css'),
  command: [find_program(meson.project_source_root() / 'tools' / 'embed'), '@OUTPUT@', 'front/http/page.h', '@INPUT@'])
front_http_lib = static_library('front_http', files('openmetrics.c', 'request.c', 'text.c', 'web.c'), page_files,
  include_directories: inc)

test('front-http', executable('front_http_test', files('http_test.c'), include_directories: inc,
  link_with: [front_http_lib, env_lib, format_lib, base_lib], dependencies: [scenes, cmocka]), suite: 'unit')
test('metric-names', find_program(meson.project_source_root() / 'tools' / 'check-metrics'), suite: 'unit')
