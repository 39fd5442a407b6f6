#!/bin/sh
# Runs beside each server. At its start, and when the Secret or the users change, it applies them to all running nodes.
set -eu
trap 'exit 0' TERM
umask 077
cd /run/dunlin
kept=/data/access.conf

pause() {
    sleep "$1" &
    wait $!
}

# The next pod must know which users to delete, but not their passwords. Shared state outlasts a restart, so there it needs
# the old password of `default` and the old cluster-secret to put new ones in their place.
keep_former() {
    awk -v is_shared="$is_shared" 'tolower($1) == "user" { print $1, $2 } is_shared && /^(requirepass|cluster-secret) /' \
        former.conf >$kept.new && sync $kept.new && mv $kept.new $kept
}

# Also writes dunlin.conf, for a restart of the server's container.
read_wanted() {
    sh /etc/dunlin/access >access.new || return
    cat access.new /etc/dunlin/dunlin.conf >wanted.conf
    cat former.conf access.conf wanted.conf | awk '!seen[$0]++' >former.new
    mv former.new former.conf
    keep_former
    if cmp -s access.new access.conf; then return; fi
    cat access.new pod.conf >dunlin.new && mv dunlin.new dunlin.conf && mv access.new access.conf
}

# The service's name may lack this pod for some seconds.
apply() {
    DUNLIN_NO_LOGIN=yes /etc/dunlin/cli -t 2 --cluster set-access "$SERVICE:6379" 127.0.0.1:6379 \
        --cluster-config wanted.conf --cluster-former-config former.conf
}

if ! dunlin-cli --cluster help | grep -q set-access; then
    echo "This image can't apply a changed Secret. Upgrade it before you change a password."
    while :; do pause 3600; done
fi

[ -f former.conf ] || cat $kept >former.conf 2>/dev/null || true
applied=
told=
is_shared=
if grep -qi '^ *cluster-shared-state.*yes' pod.conf; then is_shared=yes; fi
while :; do
    if [ -z "$is_shared" ] && [ -f /data/nodes.conf.shared ]; then
        is_shared=yes
        keep_former || true
    fi
    version=$(readlink /var/run/secrets/auth/..data /etc/dunlin/..data)
    if [ "$version" != "$applied" ]; then
        if output=$({ read_wanted && apply; } 2>&1); then
            applied=$version
            cp wanted.conf former.conf
            keep_former || true
        fi
        [ "$output" = "$told" ] && [ "$version" != "$applied" ] || printf '%s %s\n' "$(date -u +%FT%TZ)" "$output"
        told=$output
    fi
    pause 3
done
