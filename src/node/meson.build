node_lib = static_library('node', files('audit.c', 'audit_about.c', 'device.c', 'format.c', 'fsck.c', 'gate.c', 'renew.c', 'join.c', 'metrics.c', 'node.c', 'seeds.c', 'status.c'),
  include_directories: inc, link_with: [backup_lib, site_lib])
