# scripts/portable/repack fills the build root and defines package_version. The scriptlets do what those in scripts/debian do.
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w3.xzdio
%global _binary_filedigest_algorithm 8

Name: dunlin
Version: %{package_version}
Release: 1
Summary: Sharded in-memory data server that speaks the Redis protocol
License: BSD-3-Clause AND BSD-2-Clause AND MIT AND Unicode-DFS-2015 AND LGPL-2.1-or-later
Requires(pre): /usr/sbin/useradd
Recommends: logrotate

%description
Dunlin keeps data structures in memory and serves them on several cores. It
can take the place of redis-server or valkey-server.

This package has the server, its systemd units and the command-line tools.

%pre
if ! id dunlin >/dev/null 2>&1; then
    groupadd --system --force dunlin &&
        useradd --system --gid dunlin --home-dir /var/lib/dunlin --shell /sbin/nologin --comment 'Dunlin server' dunlin
fi

%post
if [ "$1" = 1 ] && command -v systemctl >/dev/null; then
    systemctl --quiet --no-reload preset dunlin.service || true
fi
# Nodes of a cluster and sentinels go on at an upgrade: their operator restarts one after the other.
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
    if [ "$1" != 1 ]; then
        systemctl try-restart dunlin.service || true
    elif systemctl --quiet is-enabled dunlin.service; then
        systemctl start dunlin.service || true
    fi
fi

%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl stop 'dunlin-archive@*.service' 'dunlin@*.service' dunlin-sentinel.service dunlin.service || true
fi
if [ "$1" = 0 ] && command -v systemctl >/dev/null; then
    systemctl --quiet --no-reload disable dunlin-archive@.service dunlin@.service dunlin-sentinel.service dunlin.service || true
fi

%postun
# rpm has renamed an edited configuration. A later installation would then serve the kept data without its options and password.
if [ "$1" = 0 ] && [ -e /etc/dunlin/dunlin.conf.rpmsave ] && [ ! -e /etc/dunlin/dunlin.conf ]; then
    mv /etc/dunlin/dunlin.conf.rpmsave /etc/dunlin/dunlin.conf && echo 'The configuration stays in /etc/dunlin/dunlin.conf.'
fi
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi

%files
%defattr(-, root, root, -)
/usr/bin/*
/usr/lib/systemd/system/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
%doc /usr/share/doc/dunlin
%doc /usr/share/man/*/*
%license /usr/share/licenses/dunlin
%config(noreplace) /etc/logrotate.d/dunlin-server
%config(noreplace) /etc/needrestart/conf.d/dunlin.conf
%dir %attr(2750, dunlin, dunlin) /etc/dunlin
%config(noreplace) %attr(0640, dunlin, dunlin) /etc/dunlin/dunlin.conf
%dir %attr(0750, dunlin, dunlin) /var/lib/dunlin
%dir %attr(2750, dunlin, adm) /var/log/dunlin
