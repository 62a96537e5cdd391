env_core_sources = files('conn.c', 'disk.c', 'disk_cipher.c', 'disk_key.c', 'disk_zone.c', 'fiber.c', 'fiber_switch.S', 'gather.c', 'http.c', 'key.c', 'metrics.c', 'msg.c',
                         'net_addr.c', 'reactor.c', 'seal.c', 'timer.c')
env_sim_sources = files('sim/sim.c', 'sim/sim_backing.c', 'sim/sim_disk.c', 'sim/sim_http.c', 'sim/sim_key.c', 'sim/sim_net.c', 'sim/sim_fault.c')
env_linux_sources = files('linux/linux_conn.c', 'linux/linux_disk.c', 'linux/linux_fd.c', 'linux/linux_follow.c', 'linux/linux_http.c', 'linux/linux_key.c', 'linux/linux_nvme.c',
                          'linux/linux_ktls.c', 'linux/linux_net.c', 'linux/linux_paths.c', 'linux/linux_reactor.c', 'linux/linux_record.c', 'linux/linux_thread.c', 'linux/linux_tls.c',
                          'linux/linux_blocking.c', 'linux/linux_epoll.c', 'linux/linux_guest.c', 'linux/linux_uring.c',
                          'linux/linux_arena.c', 'linux/linux_numa.c', 'linux/linux_send.c', 'linux/linux_stream.c',
                          'linux/linux_mount_ids.c', 'linux/linux_mount_table.c', 'linux/linux_small_file.c')
env_fabric_sources = files('fabric/fabric.c', 'fabric/fabric_link.c', 'fabric/fabric_load.c', 'fabric/fabric_open.c', 'fabric/fabric_poll.c',
                           'fabric/fabric_port.c', 'fabric/fabric_window.c')
env_lib = static_library('env', env_core_sources + env_sim_sources + env_linux_sources + env_fabric_sources,
  include_directories: inc, link_with: [base_lib, format_lib], dependencies: [uring, openssl, curl, fabric])

foreach name : ['reactor', 'cipher', 'crowd', 'engine', 'fabric', 'fabric_link', 'fast', 'follow', 'follow_guard', 'gather', 'key', 'record', 'seal', 'sim', 'zone', 'linux']
  program = executable('env_@0@_test'.format(name), files(name + '_test.c'),
    link_args: name == 'follow_guard' ? ['-Wl,--wrap=small_file_read', '-Wl,--wrap=sem_clockwait'] : [],
    include_directories: inc, link_with: [env_lib, format_lib, base_lib], dependencies: [scenes, cmocka, uring, openssl, fabric])
  test('env-' + name, program, suite: 'unit', timeout: 120)
  if name in ['cipher', 'crowd', 'engine', 'key', 'record', 'linux'] # these use env/linux
    test('env-@0@-epoll'.format(name), program, env: {'CLAUDEFS_ENGINE': 'epoll'}, suite: 'unit', timeout: 120)
  endif
endforeach
