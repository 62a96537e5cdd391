backup_lib = static_library('backup', files('backup.c', 'chain.c', 'folder.c', 'paths.c', 'restore.c', 'root.c'),
  include_directories: inc)
