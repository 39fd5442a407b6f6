"""Installs dunlin.conf and the man pages. Run by `meson install`: generate.py CONFDIR MANDIR [EMULATOR] SERVER"""
import os
import pathlib
import shutil
import subprocess
import sys

import config_man

MAN_SOURCES = pathlib.Path(__file__).resolve().parents[2] / 'docs' / 'man'
# The options whose initial value suits no service. The folders are those of the unit and of tmpfiles.conf.in.
SERVICE_OPTIONS = ('--bind', '127.0.0.1', '-::1', '--dir', '/var/lib/dunlin', '--logfile', '/var/log/dunlin/dunlin-server.log')


def output(*command: str, stdin: str = '') -> str:
    return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, encoding='utf-8', check=True).stdout


def staged(path: str) -> pathlib.Path:
    destination = os.environ.get('DESTDIR', '')
    return pathlib.Path(destination + path)


def install(path: pathlib.Path, text: str) -> None:
    print(f'Installing {path}')
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding='utf-8')


def main(conf_dir: str, man_dir: str, *server: str) -> None:
    os.umask(0o022)
    pages = {source.stem: source.read_text(encoding='utf-8') for source in sorted(MAN_SOURCES.glob('*.scd'))}
    try:
        pages['dunlin.conf.5'] = config_man.page(output(*server, '--print-config'), conf_dir)
    except OSError as error:
        print(f"No dunlin.conf and no dunlin.conf(5): the server can't run here ({error.strerror}). "
              'Name an exe_wrapper in the cross file.')
    else:
        conf = staged(conf_dir) / 'dunlin.conf'
        if os.path.lexists(conf):
            print(f'Keeping {conf}')
        else:
            install(conf, output(*server, '--print-config', *SERVICE_OPTIONS))
    if shutil.which('scdoc') is None:
        print('No man pages: install scdoc, then run meson install again.')
        return
    for name, source in pages.items():
        install(staged(man_dir) / f'man{name[-1]}' / name, output('scdoc', stdin=source))


if __name__ == '__main__':
    main(*sys.argv[1:])
