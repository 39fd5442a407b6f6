"""`meson install` installs all that a service needs, and scripts/setup helps on any system."""
import json
import os
import pathlib
import re
import shutil
import subprocess

import pytest

from harness import DUNLIN_SERVER, ROOT, built, run

BUILD = os.path.dirname(built('build.ninja'))
PROGRAMS = ('dunlin-server', 'dunlin-cli', 'dunlin-benchmark', 'dunlin-check-rdb', 'dunlin-check-aof')


def install(destination):
    """Returns the folder that a directory option of meson leads to."""
    run('meson', 'install', '-C', BUILD, '--no-rebuild', '--destdir', destination)
    options = json.loads(pathlib.Path(BUILD, 'meson-info', 'intro-buildoptions.json').read_text())
    values = {option['name']: option['value'] for option in options}
    return lambda name: destination / os.path.join(values['prefix'], values[name]).lstrip('/')


def test_an_installation_is_complete_and_keeps_the_operators_configuration(lab):
    root = pathlib.Path(lab.folder, 'root')
    folder = install(root)
    for program in PROGRAMS:
        assert os.access(folder('bindir') / program, os.X_OK)
        assert '.SH' in (folder('mandir') / 'man1' / f'{program}.1').read_text()
        assert program in (folder('datadir') / 'bash-completion/completions' / program).read_text()
    for program in PROGRAMS[:3]:
        assert (folder('datadir') / f'zsh/site-functions/_{program}').exists()
        assert (folder('datadir') / f'fish/vendor_completions.d/{program}.fish').exists()

    options = set(re.findall(r'^#?([a-z][\w-]*) ', run(DUNLIN_SERVER, '--print-config').stdout, re.M))
    manual = (folder('mandir') / 'man5/dunlin.conf.5').read_text().replace('\\-', '-')
    shown = set(re.findall(r'\\fB([a-z][\w-]*)\\fR', manual))
    assert len(options) > 200 and options <= shown, options - shown

    conf = folder('sysconfdir') / 'dunlin/dunlin.conf'
    for name, file in ('dunlin', 'dunlin.conf'), ('dunlin@', '%i.conf'), ('dunlin-sentinel', 'sentinel.conf'):
        unit = (folder('prefix') / 'lib/systemd/system' / f'{name}.service').read_text()
        program, argument = re.search(r'^ExecStart=/(\S+) /(\S+)', unit, re.M).groups()
        assert root / program == folder('bindir') / 'dunlin-server' and root / argument == conf.with_name(file)
        assert f'\nReadWritePaths=-/{conf.parent.relative_to(root)}\n' in unit and '\nUser=dunlin\n' in unit
    assert (folder('prefix') / 'lib/sysusers.d/dunlin.conf').read_text().startswith('u dunlin ')
    assert f'/{conf.relative_to(root)} 0640' in (folder('prefix') / 'lib/tmpfiles.d/dunlin.conf').read_text()

    node = lab.node(binary=str(folder('bindir') / 'dunlin-server'), start=False)
    node.spawn(conf, *node.arguments(), '--logfile', '')
    node.wait_ready()
    node.stop()

    conf.write_text('maxmemory 1gb\n')
    install(root)
    assert conf.read_text() == 'maxmemory 1gb\n'


def test_servers_that_share_a_dump_say_so(lab):
    first = lab.node({'save': '3600 1'})
    same = {'dir': first.folder}
    assert "also uses 'dump.rdb'" in stopped_log(lab.node(same))
    assert 'also uses' not in stopped_log(lab.node({**same, 'dbfilename': 'other.rdb'})) + stopped_log(first)
    assert 'also uses' not in stopped_log(lab.node(same))


def test_needrestart_spares_the_units_that_must_not_restart_together():
    program = 'our %nrconf; do shift or defined $nrconf{override_rc} or die; my ($re) = keys %{$nrconf{override_rc}};' \
              'print join " ", grep { /$re/ && !$nrconf{override_rc}{$re} } @ARGV'
    spared = ['dunlin@a.service', 'dunlin-sentinel.service', 'dunlin-archive@a.service']
    conf = os.path.join(ROOT, 'scripts/debian/needrestart.conf')
    done = run('perl', '-e', program, conf, 'dunlin.service', 'ssh.service', *spared)
    assert done.stdout.split() == spared


def stopped_log(node):
    node.stop()
    return node.log_text()


def setup_with(lab, scripts, *purposes):
    """Runs scripts/setup where the only programs are a few basic ones and these shell scripts."""
    programs = pathlib.Path(lab.folder, 'bin')
    programs.mkdir()
    for name in 'awk', 'dirname', 'env', 'grep':
        (programs / name).symlink_to(shutil.which(name))
    for name, text in scripts.items():
        (programs / name).write_text(f'#!/bin/sh\n{text}\n')
        (programs / name).chmod(0o755)
    done = run(os.path.join(ROOT, 'scripts', 'setup'), *purposes, env={'PATH': str(programs)})
    return done.stdout + done.stderr


def test_setup_lists_the_libraries_on_a_system_without_apt(lab):
    said = setup_with(lab, {'meson': ''}, 'build', 'test')
    assert {'libev-dev', 'liburing-dev', 'libjemalloc-dev', 'libcriterion-dev', 'ninja-build'} <= set(said.split())
    assert 'meson' not in said and 'not found' not in said


def test_setup_lists_what_this_release_of_debian_lacks_and_installs_the_rest(lab):
    said = setup_with(lab, {'id': 'echo 0', 'dpkg-query': 'exit 1', 'apt-get': 'echo "apt-get $*"',
                            'apt-cache': '[ "$2" = clang-tidy-14 ] || echo "  Candidate: 1"'}, 'check')
    installed = re.search('^apt-get install.*', said, re.M).group().split()
    assert 'shellcheck' in installed and 'clang-tidy-14' not in installed and 'clang-tidy-14' in said


def test_setup_installs_with_dnf_and_lists_what_that_lacks(lab):
    said = setup_with(lab, {'id': 'echo 0', 'meson': '', 'dnf': f'echo "dnf $*"; : >{lab.folder}/installed',
                            'rpm': f'[ -e {lab.folder}/installed ] && [ "$3" != jemalloc-devel ]'}, 'build', 'unit')
    installed, listed = re.search('^(dnf install.*?)\n(.*)', said, re.M | re.S).groups()
    assert {'gcc', 'libev-devel', 'jemalloc-devel'} <= set(installed.split()) and 'meson' not in installed
    assert re.findall('^    (.*)', listed, re.M) == ['jemalloc-devel', 'libcriterion-dev', 'openssl'] and 'EPEL' in listed


@pytest.mark.parametrize('purpose', ['bild', 'b.ild', '#'])
def test_setup_refuses_an_unknown_purpose(purpose):
    done = subprocess.run([os.path.join(ROOT, 'scripts', 'setup'), purpose], capture_output=True, text=True, timeout=60)
    assert done.returncode == 2 and f"unknown purpose '{purpose}'" in done.stderr and 'build' in done.stderr.split()


def test_the_changelog_decides_the_version_of_packages(tmp_path):
    (tmp_path / 'scripts').mkdir()
    for name in 'version', 'commit':
        shutil.copy(os.path.join(ROOT, 'scripts', name), tmp_path / 'scripts')
    (tmp_path / 'meson.build').write_text("  version: '1.2.0',\n")
    for state, suffix in ('Released on 2030-01-02.', ''), ('Not released yet.', r'~git\d{14}\.[0-9a-f]{8}'):
        (tmp_path / 'CHANGELOG.md').write_text(f'## 1.2.0\n\n{state}\n\n## 1.1.0\n\nReleased on 2030-01-01.\n')
        assert re.fullmatch(rf'1\.2\.0{suffix}\n', run(tmp_path / 'scripts/version', '--package').stdout)


def test_the_changelog_names_the_commit_of_each_earlier_release():
    _, *earlier = re.findall('^## .*\n\n(.*)', pathlib.Path(ROOT, 'CHANGELOG.md').read_text(), re.M)
    assert earlier and [line for line in earlier if not re.search(r'commit [0-9a-f]{8}\b', line)] == []


def test_a_cross_build_upgrades_its_root_with_security_updates(tmp_path):
    """A script stands in for unshare, so the root is not entered. It fails at the first step after the upgrade."""
    scripts, apt = tmp_path / 'scripts', tmp_path / 'build-roots/bookworm/etc/apt'
    for folder in scripts, apt:
        folder.mkdir(parents=True)
    (apt / 'sources.list').write_text('deb http://mirror.example/debian/ bookworm main\n')
    for name in 'in-debian', 'package':
        shutil.copy(os.path.join(ROOT, 'scripts', name), scripts)
    for name, text in {'id': 'echo 0', 'uname': 'echo x86_64',
                       'unshare': 'shift 5; echo "$*" >>calls; case $* in *scripts/setup*) exit 9 ;; esac'}.items():
        (scripts / name).write_text('#!/bin/sh\n%s\n' % text)
        (scripts / name).chmod(0o755)

    def source_after_build(**environment):
        environment['PATH'] = '%s:/usr/bin:/bin' % scripts
        assert subprocess.run([scripts / 'package', '--arm64'], env=environment, timeout=60).returncode == 9
        return (apt / 'sources.list.d/security.list').read_text()
    assert source_after_build() == 'deb http://mirror.example/debian-security bookworm-security main\n'
    update, upgrade, _ = (tmp_path / 'calls').read_text().splitlines()
    assert 'apt-get update' in update and 'apt-get upgrade' in upgrade
    assert source_after_build(DUNLIN_SECURITY_MIRROR='http://other.example').startswith('deb http://other.example bookworm-sec')
