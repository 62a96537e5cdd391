project('claudefs', 'c', version: '0.1.0', license: 'MIT', meson_version: '>= 0.63',
  default_options: ['warning_level=2', 'buildtype=debugoptimized', 'werror=true'])

cc = meson.get_compiler('c')
if not cc.version().version_compare({'gcc': '>= 16', 'clang': '>= 22'}.get(cc.get_id(), '< 0'))
  error(('ClaudeFS needs GCC 16 or clang 22, or a newer one, and this is @0@ @1@. ' +
         'Remove the build directory, and run ./dev build, or name another compiler in CC.').format(cc.get_id(), cc.version()))
endif
language = ['-std=gnu23', '-D_GNU_SOURCE'] # the meson of Debian 12 does not know that value of c_std
add_project_arguments(language, language: 'c')
if cc.get_id() == 'gcc' # else {0} clears only the first member of a union, and no padding. clang clears all.
  add_project_arguments('-fzero-init-padding-bits=all', language: 'c')
endif
add_project_arguments(cc.get_supported_arguments([
  '-Wshadow', '-Wconversion', '-Wno-sign-conversion', '-Wmissing-prototypes', '-Wstrict-prototypes',
  '-Wvla', '-Wswitch-enum', '-Wimplicit-fallthrough', '-Wundef', '-Wcast-qual', '-Wwrite-strings',
  '-Wformat=2', '-Wlogical-op', '-Wduplicated-cond', '-fno-common', '-fvisibility=hidden',
  '-fno-omit-frame-pointer', '-Wno-gnu-statement-expression', '-Wno-unused-parameter',
]), language: 'c')
# With type-based aliasing, gcc has made an endless loop of one that moves the nodes of a list to another list of the same
# struct, if that struct was found by container_of.
add_project_arguments('-fno-strict-aliasing', language: 'c')
if get_option('b_sanitize') != 'none' # its null checks make gcc see null formats everywhere
  add_project_arguments(cc.get_supported_arguments('-Wno-format-truncation'), language: 'c')
endif
if get_option('fuzz')
  add_project_arguments('-fsanitize=fuzzer-no-link', language: 'c')
elif get_option('b_sanitize').contains('address') and cc.get_id() == 'clang' # ./dev asan never turns this check on
  add_project_arguments('-fsanitize-address-use-after-return=never', language: 'c')
endif
if get_option('plants')
  add_project_arguments('-DCFS_PLANTS', language: 'c')
endif
if get_option('slow_checks')
  add_project_arguments('-DCFS_SLOW_CHECKS', language: 'c')
endif

isal = dependency('libisal')
uring = dependency('liburing')
openssl = dependency('openssl', version: '>=3.0')
cmocka = dependency('cmocka')
jansson = dependency('jansson')
blkid = dependency('blkid')
curl = dependency('libcurl').partial_dependency(compile_args: true, includes: true) # env/linux/linux_http.c loads it
fabric = dependency('libfabric').partial_dependency(compile_args: true, includes: true) # env/fabric/fabric_load.c loads it
resolv = meson.get_compiler('c').find_library('resolv') # of the C library
tirpc = dependency('libtirpc', include_type: 'system') # only its XDR routines
gssapi = cc.find_library('gssapi_krb5') # its pkg-config file would add a run path
xxhash = dependency('libxxhash')
lz4 = dependency('liblz4')
zstd = dependency('libzstd')

# Code compiles three times as fast without the optimizer (ADR-0069). scenes: tests that spend their time in what they call.
# unrun: code that the unit tests hardly run. The build with sanitizers has it only for clang's warnings.
scenes = declare_dependency(compile_args: ['-O0', '-U_FORTIFY_SOURCE'])
unrun = get_option('b_sanitize') != 'none' and not get_option('fuzz') ? scenes : declare_dependency()

inc = include_directories('src', 'include')

# One static library per layer, in the order of src/layers.txt: each may use only those above it here.
foreach layer : ['base', 'format', 'pack', 'env', 'object', 'net', 'store', 'raft', 'map', 'group', 'data', 'meta', 'backup',
                 'client', 'session', 'lib', 'preload', 'site', 'node', 'front/fuse', 'front/http', 'front/nfs', 'cmd']
  subdir('src' / layer)
endforeach
subdir('docs/man3')
subdir('csi')
subdir('bench')
subdir('dist')
subdir('test/sim')
subdir('test/golden')
subdir('test/crash')
subdir('test/twin')
subdir('test/s3')
subdir('test/fuzz')
subdir('test/library')
subdir('test/preload')
