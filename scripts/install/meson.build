# What `meson install` installs besides the programs. The Debian packages are made of the same files.
prefix = get_option('prefix')
conf_dir = prefix / get_option('sysconfdir') / 'dunlin'
sandbox = import('fs').read('service.sandbox').strip()
paths = {
  'BINDIR': prefix / get_option('bindir'),
  'CONFDIR': conf_dir,
  'COMMON': import('fs').read('service.common').replace('@CONFDIR@', conf_dir) + '\n' + sandbox,
  'SANDBOX': sandbox,
}

# systemd looks in lib/, whatever libdir is.
foreach unit : ['dunlin.service', 'dunlin@.service', 'dunlin-sentinel.service', 'dunlin-archive@.service']
  configure_file(input: unit + '.in', output: unit, configuration: paths, install_dir: 'lib/systemd/system')
endforeach
configure_file(input: 'tmpfiles.conf.in', output: 'dunlin.conf', configuration: paths, install_dir: 'lib/tmpfiles.d')
install_data('sysusers.conf', rename: 'dunlin.conf', install_dir: 'lib/sysusers.d')

completions = meson.project_source_root() / 'tools/completions'
bash_dir = get_option('datadir') / 'bash-completion/completions'
foreach program : ['dunlin-server', 'dunlin-cli', 'dunlin-benchmark']
  install_data(completions / 'bash' / program, install_dir: bash_dir)
  install_data(completions / 'zsh' / '_' + program, install_dir: get_option('datadir') / 'zsh/site-functions')
  install_data(completions / 'fish' / program + '.fish', install_dir: get_option('datadir') / 'fish/vendor_completions.d')
endforeach
foreach program : ['dunlin-check-rdb', 'dunlin-check-aof']
  install_symlink(program, pointing_to: 'dunlin-cli', install_dir: bash_dir)
endforeach

# A script, so that a build needs no scdoc, and so that an operator's dunlin.conf is neither overwritten nor uninstalled.
runner = meson.is_cross_build() and emulator.found() ? [emulator.full_path()] : []
meson.add_install_script(
  find_program('python3'), '-B', files('generate.py'), conf_dir, prefix / get_option('mandir'), runner, server_exe)
