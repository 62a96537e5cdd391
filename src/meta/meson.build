meta_lib = static_library('meta', files(
  'accessed.c', 'ancestor.c', 'below.c', 'changed.c', 'claim.c', 'clone.c', 'cred.c', 'delegation.c', 'dispatch.c', 'feed.c', 'fsck.c', 'fsck_lock.c', 'fsck_txn.c', 'fsck_usage.c', 'key.c', 'lease.c', 'lock.c', 'lost.c', 'meta.c', 'name_inode.c', 'op.c', 'op_acl.c', 'op_batch.c', 'op_caller.c', 'op_create.c', 'op_delegate.c', 'op_feed.c', 'op_feed_step.c', 'op_grow.c',
  'op_holders.c', 'op_lock.c', 'op_lookup.c', 'op_open.c', 'op_parts.c', 'op_protect.c', 'op_quota.c', 'op_readdir.c', 'op_rename.c', 'op_setattr.c',
  'op_statfs.c', 'op_trash.c', 'op_truncate.c', 'op_unlink.c', 'op_volume.c', 'op_walk.c', 'op_xattr.c', 'open.c', 'orphan.c', 'participant.c', 'past.c', 'pins.c', 'quota.c', 'usage.c',
  'mover.c', 'peer.c', 'range_held.c', 'range_row.c', 'range_wait.c', 'reaper.c', 'relocate.c', 'recall.c', 'replay.c', 'rival.c', 'row.c', 'serving.c',
  'shard.c', 'splitter.c', 'sharer.c', 'schedule.c', 'snapshot.c', 'snapshot_row.c', 'steward.c', 'stranger.c', 'stray.c', 'take.c', 'trash.c', 'txn.c', 'txn_commit.c', 'txn_rows.c', 'writer.c',
), include_directories: inc)
test('meta-replay', executable('meta_replay_test', files('key.c', 'replay.c', 'replay_test.c'),
  include_directories: inc, link_with: [store_lib, env_lib, format_lib, base_lib],
  dependencies: [scenes, cmocka, isal]), suite: 'unit')
test('meta-orphan', executable('meta_orphan_test', files('orphan_test.c'), include_directories: inc,
  link_with: [meta_lib, data_lib, group_lib, map_lib, store_lib, net_lib, env_lib, format_lib, base_lib],
  dependencies: [scenes, cmocka, isal]), suite: 'unit')
test('meta-schedule', executable('meta_schedule_test', files('schedule_test.c'), include_directories: inc,
  link_with: [meta_lib, data_lib, group_lib, map_lib, store_lib, net_lib, env_lib, format_lib, base_lib],
  dependencies: [scenes, cmocka, isal]), suite: 'unit')
test('meta-lease', executable('meta_lease_test', files('lease.c', 'lease_test.c'), include_directories: inc,
  link_with: [base_lib], dependencies: [scenes, cmocka]), suite: 'unit')
test('meta-claim', executable('meta_claim_test', files('claim.c', 'claim_test.c'), include_directories: inc,
  link_with: [base_lib], dependencies: [scenes, cmocka]), suite: 'unit')
test('meta-range', executable('meta_range_test', files('range_test.c', 'range_wait.c'),
  include_directories: inc, link_with: [format_lib, base_lib], dependencies: [scenes, cmocka]), suite: 'unit')
