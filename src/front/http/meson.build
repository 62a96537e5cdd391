front_http_lib = static_library('front_http', files('openmetrics.c', 'page.c', 'request.c', 'text.c', 'web.c'),
  include_directories: inc)

test('front-http', executable('front_http_test', files('http_test.c'), include_directories: inc,
  link_with: [front_http_lib, env_lib, format_lib, base_lib], dependencies: [scenes, cmocka]), suite: 'unit')
test('metric-names', find_program(meson.project_source_root() / 'tools' / 'check-metrics'), suite: 'unit')
