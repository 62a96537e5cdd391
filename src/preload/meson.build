# It is loaded into programs that have no sanitizer's runtime. 32 bits have other layouts of stat.
if cc.sizeof('long') == 8
  libpreload = shared_module('claudefs-preload', files('attach.c', 'calls.c', 'io.c', 'process.c', 'watch.c'),
    include_directories: inc, implicit_include_directories: false, install: true,
    install_dir: get_option('libdir') / 'claudefs', dependencies: dependency('threads'),
    c_args: ['-fno-sanitize=all'], link_args: ['-fno-sanitize=all', '-Wl,-z,now'])
  alias_target('preload', libpreload) # for packages
endif
