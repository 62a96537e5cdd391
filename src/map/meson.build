map_lib = static_library('map', files(
  'address.c', 'ask.c', 'clock.c', 'contact.c', 'controller.c', 'controller_elect.c', 'controller_voters.c', 'fence.c', 'level.c', 'loss.c', 'machine.c', 'machine_fence.c', 'machine_key.c',
  'machine_bucket.c', 'machine_group.c',
  'machine_node.c', 'machine_place.c', 'map_admin.c', 'map_client.c', 'map_delta.c', 'map_lease.c', 'map_relay.c',
  'machine_volume.c', 'map_view.c', 'placement.c', 'plan.c', 'plan_balance.c', 'plan_source.c',
  'plan_step.c', 'restored.c', 'retain.c', 'rights.c', 'server.c', 'server_admin.c', 'server_bucket.c', 'server_fence.c', 'server_raft.c',
  'server_level.c', 'server_rpc.c', 'server_site.c', 'site.c', 'server_store.c', 'server_volume.c', 'stored.c', 'unsure.c', 'way.c',
), include_directories: inc)

foreach name : ['map_view', 'machine', 'machine_node', 'plan', 'rights']
  test('map-' + name, executable('map_' + name + '_test', files(name + '_test.c'),
    include_directories: inc, link_with: [map_lib, raft_lib, format_lib, base_lib],
    dependencies: [scenes, cmocka, isal, xxhash]), suite: 'unit')
endforeach

foreach name, more : {'map_sim': files('map_sim_world.c'), 'server_store': []}
  test(name.replace('_', '-'), executable(name + '_test', files(name + '_test.c') + more,
    include_directories: inc,
    link_with: [map_lib, raft_lib, store_lib, net_lib, env_lib, format_lib, base_lib],
    dependencies: [scenes, cmocka, isal, xxhash]), suite: 'unit', timeout: 60)
endforeach
