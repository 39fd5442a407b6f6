#!/bin/sh
# usage, inside the lab: pod_cli.sh NAMESPACE POD ARGUMENT...
# Runs the pod's /etc/dunlin/cli. Tests do so hundreds of times, and `kubectl exec` needs far more CPU time.
host=$2.dunlin.$1.svc
shift 2
hosts=$(pgrep -f '^dunlin-server' | sed 's|.*|/proc/&/root/etc/hosts|' | xargs -r grep -lsF "$host" | head -n 1)
[ -n "$hosts" ] || { echo "No server runs in $host." >&2; exit 1; }
pid=${hosts#/proc/}
exec nsenter --target "${pid%%/*}" --net --mount --pid --setuid 999 --setgid 999 /usr/bin/env -i PATH=/usr/bin /etc/dunlin/cli "$@"
