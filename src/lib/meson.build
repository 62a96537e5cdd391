configure_file(output: 'version.h', configuration: {'CLAUDEFS_VERSION': '"@0@"'.format(meson.project_version())})
# nodelete: the handlers of fork and exit, and threads, outlive a dlclose.
libclaudefs = shared_library('claudefs', files(
  'attr.c', 'bridge.c', 'connect.c', 'file.c', 'gpu.c', 'io.c', 'lanes.c', 'lock.c', 'name.c', 'ring.c', 'turn.c',
), version: meson.project_version(), soversion: '0', install: true,
  include_directories: inc, implicit_include_directories: false,
  link_with: [session_lib, client_lib, map_lib, net_lib, env_lib, format_lib, base_lib],
  dependencies: [unrun, dependency('threads')], link_depends: files('claudefs.map'),
  link_args: ['-Wl,--version-script=' + meson.current_source_dir() / 'claudefs.map', '-Wl,-z,nodelete'])
alias_target('libclaudefs', libclaudefs) # for packages
install_headers('../../include/claudefs.h')
# Not generated from the target: programs need none of the libraries that it uses.
import('pkgconfig').generate(name: 'claudefs', description: 'The files of a ClaudeFS cluster, without a mount',
  libraries: ['-L${libdir}', '-lclaudefs'])
