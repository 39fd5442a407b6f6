#!/bin/sh
# For a cache without volumes, whose pods return as new nodes. Once every pod runs, a member that none of them is will never return.
# So this ends the wait for its vote and gives its slots, empty, to the new nodes.
# shellcheck source=/dev/null
set -eu
. /etc/dunlin/job
REPLICAS=$(awk '$1 == "cluster-bootstrap-replicas" { print $2 }' /etc/dunlin/shape.conf)
SHARDS=$(($(awk '$1 == "cluster-bootstrap-expect" { print $2 }' /etc/dunlin/shape.conf) / (REPLICAS + 1)))

# Takes a pod and a command.
ask() (
    host=$1.$SERVICE
    shift
    timeout 20 /etc/dunlin/cli -t 3 -h "$host" "$@"
)

take_over() {
    printf 'CONFIG SET cluster-allow-data-loss yes\nCLUSTER FAILOVER TAKEOVER\nCONFIG SET cluster-allow-data-loss no\n' | ask "$1"
    sleep 2 # The others hear of it.
}

# The first pod works for all.
table=$(members)
[ "$(echo "$table" | awk '$5 != "down" { print $5; exit }')" = myself ] || exit 0

# The ConfigMap's shape may be behind, so the pods that the members name count, too.
names=$({ pods | cut -d . -f 1; echo "$table" | awk '$1 != "-" { print $1 }'; } | sort -u)
ids=$(for pod in $names; do ask "$pod" CLUSTER MYID 2>/dev/null | grep -x '[0-9a-f]\{40\}' || exit; done) || exit 0
down=$(for pod in $names; do members -h "$pod.$SERVICE"; done | awk '$5 == "down" { print $2 }' | sort -u)
# Pods that run but can't reach each other have another fault.
! echo "$down" | grep -qxF "$ids" || exit 0
[ -n "$down" ] || ! ask "$POD_NAME" CLUSTER INFO | grep -q 'cluster_id:0\|cluster_slots_assigned:16384' || exit 0

echo "Pods have returned without their data. The cluster goes on without the nodes that they were."
for pod in $names; do
    if members -h "$pod.$SERVICE" | awk '$3 == "primary" && $5 == "down" { lost[$4] } $5 == "myself" { own = $4 } END { exit !(own in lost) }'; then
        take_over "$pod"
    fi
done
for pod in $names; do
    if [ "$(ask "$pod" CLUSTER INFO | grep -c 'cluster_log_state:on\|cluster_log_has_leader:0')" = 2 ] &&
        ! ask "$pod" ROLE | grep -qx slave; then take_over "$pod"; fi
done
for pod in $names; do
    for id in $down; do echo "CLUSTER FORGET $id"; done | ask "$pod" >/dev/null
done
# shellcheck disable=SC2046 # One argument for each pod.
exec /etc/dunlin/cli --cluster ensure $(pods) --cluster-masters "$SHARDS" --cluster-replicas "$REPLICAS" --cluster-allow-few-masters \
    --cluster-fix-with-unreachable-masters --cluster-yes --cluster-wait 30
