rpcgen = find_program(meson.project_source_root() / 'tools' / 'xdr')
xdr_headers = []
xdr_sources = []
foreach name : ['onc', 'nfs3', 'nfs4', 'nlm']
  made = custom_target('xdr_' + name, input: name + '.x', output: [name + '.h', name + '_xdr.c'],
    command: [rpcgen, '@INPUT@', '@OUTPUT@'])
  xdr_headers += made[0]
  xdr_sources += made[1]
endforeach
nfs_xdr_lib = static_library('nfs_xdr', xdr_sources, xdr_headers, include_directories: inc, dependencies: [unrun, tirpc], c_args: '-w')

front_nfs_lib = static_library('front_nfs', xdr_headers, files(
  'acl.c', 'attr.c', 'call.c', 'clients.c', 'delegation.c', 'export.c', 'file.c', 'kerberos.c', 'layout.c', 'link.c', 'mount.c', 'nfs.c',
  'nlm.c', 'node.c', 'op_data.c', 'op_lock.c', 'op_name.c', 'op_open.c', 'op_xattr.c', 'portmap.c', 'refusal.c', 'replay.c', 'roster.c', 'session.c',
  'state.c', 'trunk.c', 'v3.c', 'v4.c', 'xdr.c',
), include_directories: inc, implicit_include_directories: false, link_with: nfs_xdr_lib, dependencies: [unrun, tirpc, gssapi])
