# Bytes that others choose, against the code that reads them; see README.md.
fuzz_files = files('disk.c', 'fuse.c', 'fuzz.c', 'map.c', 'nfs.c', 'packed.c', 'reply.c', 'request.c', 'ring.c', 'row.c', 'stage.c', 'table.c',
  'object.c', 'offer.c', 'text.c', 'wire.c',
  '../crash/machine.c', '../crash/owner.c', '../crash/workload.c', '../sim/cluster.c') + xdr_headers
fuzz_link_args = ['-Wl,--wrap=conn_send', '-Wl,--wrap=crc32c', '-Wl,--wrap=getaddrinfo',
  '-Wl,--wrap=res_search', '-Wl,--wrap=seeds_fetch'] # fuzz.c, stage.c, text.c
foreach name : ['listen', 'port_open', 'accept', 'addrs', 'read', 'write', 'end', 'free'] # nfs.c
  fuzz_link_args += '-Wl,--wrap=stream_' + name
endforeach
executable('replay', fuzz_files + files('replay.c'), include_directories: inc, link_with: [front_nfs_lib] + cmd_libs + [pack_lib],
  dependencies: cmd_deps + [tirpc], link_args: fuzz_link_args)
if get_option('fuzz')
  executable('fuzz', fuzz_files, include_directories: inc, link_with: [front_nfs_lib] + cmd_libs + [pack_lib], dependencies: cmd_deps + [tirpc],
    link_args: fuzz_link_args + ['-fsanitize=fuzzer'])
endif
