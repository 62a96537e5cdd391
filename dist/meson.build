# systemd reads lib/ under /usr and /usr/local, whatever libdir is.
configure_file(input: 'systemd/claudefsd@.service.in', output: 'claudefsd@.service',
  configuration: {'sbindir': get_option('prefix') / get_option('sbindir')},
  install_dir: 'lib/systemd/system')
install_data('systemd/sysusers.conf', rename: 'claudefs.conf', install_dir: 'lib/sysusers.d')
install_data('systemd/tmpfiles.conf', rename: 'claudefs.conf', install_dir: 'lib/tmpfiles.d')

foreach program : ['claudefs', 'claudefsd']
  install_data('completion/claudefs.bash', rename: program,
    install_dir: get_option('datadir') / 'bash-completion/completions')
  install_data('completion/claudefs.fish', rename: program + '.fish',
    install_dir: get_option('datadir') / 'fish/vendor_completions.d')
endforeach
install_data('completion/claudefs.zsh', rename: '_claudefs',
  install_dir: get_option('datadir') / 'zsh/site-functions')
