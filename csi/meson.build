# The plugin finds its modules and csi.proto beside itself.
csi_dir = get_option('datadir') / 'claudefs/csi'
install_data('claims.py', 'command.py', 'controller.py', 'csi.proto', 'host.py', 'inventory.py', 'node.py',
  'protocol.py', 'records.py', install_dir: csi_dir)
install_data('claudefs-csi', install_dir: csi_dir, install_mode: 'rwxr-xr-x')
