object_lib = static_library('object', files('config.c', 'limit.c', 'object.c', 'object_sim.c', 'parse.c', 'refusal.c',
  'request.c', 'role.c', 'sign.c', 'verbs.c'), include_directories: inc, link_with: [env_lib, base_lib], dependencies: openssl)
foreach name : ['object', 'sign', 'text']
  test('object-' + name, executable('object_@0@_test'.format(name), files(name + '_test.c'), include_directories: inc,
    link_with: object_lib, dependencies: cmocka), suite: 'unit')
endforeach
