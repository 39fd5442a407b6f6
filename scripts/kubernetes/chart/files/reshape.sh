#!/bin/sh
# Runs before and after Helm changes the StatefulSet. Before, it empties the pods that are about to go; a failure stops the upgrade.
# After, it gives all pods their place.
set -eu
cli=/etc/dunlin/cli
count=$((SHARDS * (REPLICAS + 1)))

has_pods_to_remove() {
    # A pod without an address may still be a member, and a pod that does not answer may still have data.
    $cli -t 5 -h "$SERVICE" CLUSTER NODES 2>/dev/null | sed -n "s/.*,$SERVICE-\([0-9]*\)\..*/\1/p" |
        awk -v count="$count" '$1 >= count { found = 1 } END { exit !found }' && return
    ! $cli -t 5 -h "$SERVICE-$count.$SERVICE" PING 2>&1 | grep -qE 'Name or service not known|No address associated'
}

wait_until_formed() {
    for _ in $(seq "$WAIT_SECONDS"); do
        if $cli -t 5 -h "$SERVICE" CLUSTER INFO 2>/dev/null | grep -q cluster_state:ok; then return; fi
        sleep 1
    done
    echo "The cluster is down. The logs of its pods say why." >&2
    exit 1
}

exact=
if dunlin-cli --cluster help ensure | grep -q -- --cluster-exact; then exact=--cluster-exact; fi

# The ConfigMap is still the old one before the upgrade, and missing before the first installation.
[ -f $cli ] || exit 0
if [ "$(cat /etc/dunlin/release)" != "$RELEASE" ]; then
    has_pods_to_remove || { echo "No pod has to be emptied."; exit 0; }
    [ -n "$exact" ] || { echo "This image's dunlin-cli can't empty pods. Upgrade the image first." >&2; exit 1; }
fi

wait_until_formed
# shellcheck disable=SC2046 # One argument for each pod.
exec $cli --cluster ensure $(seq 0 $((count - 1)) | sed "s/.*/$SERVICE-&.$SERVICE:6379/") $exact --cluster-allow-few-masters \
    --cluster-masters "$SHARDS" --cluster-replicas "$REPLICAS" --cluster-threshold "$THRESHOLD" --cluster-wait "$WAIT_SECONDS" \
    --cluster-state-dir none
