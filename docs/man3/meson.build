# The pages of libclaudefs, and the other functions that each describes.
foreach page, others : {
  'libclaudefs': ['cfs_version'],
  'cfs_connect': ['cfs_connect_error', 'cfs_disconnect', 'cfs_umask'],
  'cfs_open': ['cfs_close', 'cfs_read', 'cfs_write', 'cfs_pread', 'cfs_pwrite', 'cfs_readv', 'cfs_writev', 'cfs_preadv',
    'cfs_pwritev', 'cfs_lseek', 'cfs_fsync', 'cfs_fdatasync', 'cfs_ftruncate', 'cfs_fallocate', 'cfs_copy_range'],
  'cfs_stat': ['cfs_lstat', 'cfs_fstat', 'cfs_statfs', 'cfs_chmod', 'cfs_fchmod', 'cfs_chown', 'cfs_fchown',
    'cfs_utimens', 'cfs_futimens', 'cfs_getxattr', 'cfs_listxattr', 'cfs_setxattr', 'cfs_removexattr'],
  'cfs_opendir': ['cfs_readdir', 'cfs_mkdir', 'cfs_rmdir', 'cfs_unlink', 'cfs_rename', 'cfs_link', 'cfs_symlink',
    'cfs_readlink'],
  'cfs_setlock': ['cfs_getlock'],
  'cfs_ring_new': ['cfs_ring_free', 'cfs_ring_submit', 'cfs_ring_reap', 'cfs_ring_fd', 'cfs_ring_register',
    'cfs_ring_unregister'],
}
  install_man(page + '.3')
  foreach name : others
    install_symlink(name + '.3', pointing_to: page + '.3', install_dir: get_option('mandir') / 'man3')
  endforeach
endforeach
