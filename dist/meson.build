# systemd reads lib/ under /usr and /usr/local, whatever libdir is.
configure_file(input: 'systemd/claudefsd@.service.in', output: 'claudefsd@.service',
  configuration: {'sbindir': get_option('prefix') / get_option('sbindir')},
  install_dir: 'lib/systemd/system')
configure_file(input: 'systemd/claudefs-nfs.service.in', output: 'claudefs-nfs.service',
  configuration: {'sbindir': get_option('prefix') / get_option('sbindir')},
  install_dir: 'lib/systemd/system')
configure_file(input: 'systemd/claudefs-unsent.service.in', output: 'claudefs-unsent.service',
  configuration: {'bindir': get_option('prefix') / get_option('bindir')},
  install_dir: 'lib/systemd/system')
install_symlink('claudefs-unsent.service', pointing_to: '../claudefs-unsent.service',
  install_dir: 'lib/systemd/system/multi-user.target.wants')
install_data('systemd/sysusers-nfs.conf', rename: 'claudefs-nfs.conf', install_dir: 'lib/sysusers.d')
install_data('systemd/sysusers.conf', rename: 'claudefs.conf', install_dir: 'lib/sysusers.d')
install_data('systemd/tmpfiles.conf', rename: 'claudefs.conf', install_dir: 'lib/tmpfiles.d')

foreach program : ['claudefs', 'claudefsd', 'claudefs-nfs']
  install_data('completion/claudefs.bash', rename: program,
    install_dir: get_option('datadir') / 'bash-completion/completions')
  install_data('completion/claudefs.fish', rename: program + '.fish',
    install_dir: get_option('datadir') / 'fish/vendor_completions.d')
endforeach
install_data('completion/claudefs.zsh', rename: '_claudefs',
  install_dir: get_option('datadir') / 'zsh/site-functions')

# The compiler only preprocesses for these, and nothing that it makes is run. So a cross build has them, too.
man_pages = []
foreach program, section : {'claudefs': '1', 'claudefsd': '8', 'claudefs-nfs': '8'}
  man_pages += custom_target(input: '..' / 'src/cmd' / program.underscorify() + '.c', output: program + '.' + section,
    depfile: program + '.d',
    command: [find_program('../tools/make-man'), '@OUTPUT@', '@INPUT@', cc.cmd_array(), language,
      '-I' + meson.project_source_root() / 'src', '-I' + meson.project_source_root() / 'include',
      '-MD', '-MF', '@DEPFILE@', '-MT', '@OUTPUT@'],
    install: true, install_dir: get_option('mandir') / 'man' + section)
endforeach
alias_target('man', man_pages)
foreach type : ['claudefs', 'fuse.claudefs']
  install_data('mount.8', rename: 'mount.' + type + '.8', install_dir: get_option('mandir') / 'man8')
endforeach
