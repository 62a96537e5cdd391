# Bytes that others choose, against the code that reads them; see README.md.
fuzz_files = files('disk.c', 'fuse.c', 'fuzz.c', 'map.c', 'nfs.c', 'packed.c', 'reply.c', 'request.c', 'ring.c', 'row.c', 'stage.c', 'table.c',
  'reply_chores.c', 'reply_scenes.c', 'request_scenes.c',
  'object.c', 'offer.c', 'text.c', 'wire.c', 'decoder.c', 'spoken.c', 'spoken_fabric.c', 'spoken_kerberos.c', 'stored.c',
  '../crash/machine.c', '../crash/owner.c', '../crash/workload.c', '../sim/cluster.c') + xdr_headers
fuzz_link_args = ['-Wl,--wrap=conn_send', '-Wl,--wrap=crc32c', '-Wl,--wrap=getaddrinfo',
  '-Wl,--wrap=res_search', '-Wl,--wrap=seeds_fetch'] # fuzz.c, stage.c, text.c
foreach name : ['listen', 'port_open', 'accept', 'addrs', 'read', 'write', 'end', 'free'] # nfs.c
  fuzz_link_args += '-Wl,--wrap=stream_' + name
endforeach
foreach name : ['buf_new', # decoder.c
    'node_start', # stage.c
    'env_load_percent', # reply_chores.c
    'keys_use', 'session_run', # reply_scenes.c
    'connect', 'rpc_call', # spoken.c
    'fabric_port_close', 'port_key_drop', 'port_move', 'port_name', 'port_poll', 'port_receive', 'port_register', 'port_send',
    'linux_thread_join', 'linux_thread_start', 'port_stop', # spoken_fabric.c
    'blocking_new', 'exports_know', 'exports_refuse_proof', 'gss_accept_sec_context', 'gss_acquire_cred_from', 'gss_get_mic', 'gss_unwrap',
    'gss_verify_mic', 'gss_wrap', # spoken_kerberos.c
    'object_counters', 'object_get', 'object_open', 'object_probe'] # stored.c
  fuzz_link_args += '-Wl,--wrap=' + name
endforeach
fuzz_deps = cmd_deps + [unrun, tirpc, gssapi, openssl]
executable('replay', fuzz_files + files('replay.c'), include_directories: inc, link_with: [front_nfs_lib] + cmd_libs + [pack_lib],
  dependencies: fuzz_deps, link_args: fuzz_link_args)
if get_option('fuzz')
  executable('fuzz', fuzz_files, include_directories: inc, link_with: [front_nfs_lib] + cmd_libs + [pack_lib], dependencies: fuzz_deps,
    link_args: fuzz_link_args + ['-fsanitize=fuzzer'])
endif
