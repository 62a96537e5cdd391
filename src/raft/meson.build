raft_lib = static_library('raft', files(
  'client.c', 'config.c', 'election.c', 'log.c', 'output.c', 'raft.c', 'recv_append.c',
  'recv_append_reply.c', 'recv_pre_vote.c', 'recv_pre_vote_reply.c', 'recv_snapshot.c',
  'recv_snapshot_reply.c', 'recv_timeout_now.c', 'recv_vote.c', 'recv_vote_reply.c', 'replicate.c',
  'unsure.c', 'wire.c',
), include_directories: inc)

foreach name : ['raft', 'unsure']
  test('raft-' + name, executable('raft_' + name + '_test', files(name + '_test.c', 'raft_cluster.c'),
    include_directories: inc, link_with: [raft_lib, base_lib], dependencies: [cmocka, isal, xxhash]),
    suite: 'unit')
endforeach
