#!/bin/sh
# Prints the options of this pod: what only the pod knows, then the chart's and the user's lines. Runs in /run/dunlin.
set -eu
chart=${1:-/etc/dunlin}
percent=$(cat "$chart/maxmemory-percent")

# The image may be that of an earlier release.
server_has() {
    grep -q "^#\{0,1\}$1 " defaults.conf
}

echo "cluster-announce-hostname $POD_NAME.$SERVICE.$POD_NAMESPACE.svc.$CLUSTER_DOMAIN"
echo "cluster-announce-human-nodename $POD_NAME"
# Behind a service mesh, a connection's source is the proxy.
[ -z "${POD_IP:-}" ] || printf '%s-announce-ip %s\n' cluster "$POD_IP" replica "$POD_IP"
[ ! -f zone ] || sed -n 's/^./availability-zone &/p' zone
[ ! -f external ] || echo "cluster-announce-external $(cat external)"
if server_has cluster-announce-deployment; then
    echo "cluster-announce-deployment $REVISION-$PLACEMENT-$RUNTIME-$(cat "$chart/settings")"
else
    echo "pidfile /run/dunlin/$REVISION-$PLACEMENT-$RUNTIME.pid" # Where the checks of 0.3.0 look.
fi
if server_has cluster-announce-machine; then
    echo "cluster-announce-machine $NODE_NAME"
    echo "maxmemory $percent%"
else
    echo "maxmemory $((MEMORY_LIMIT * percent / 100))"
fi
cat shape.conf
if server_has confirm-writes; then
    cat "$chart/dunlin.conf"
else
    echo "This version has no confirm-writes: its replication is asynchronous." >&2
    sed '/^confirm-writes /d' "$chart/dunlin.conf"
fi
