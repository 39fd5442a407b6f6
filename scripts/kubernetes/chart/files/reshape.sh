#!/bin/sh
# Runs after a change is applied, and gives all pods their place.
set -eu
wait_for_password
# shellcheck disable=SC2046 # One argument for each pod.
set -- $(pods) --cluster-masters "$SHARDS" --cluster-replicas "$REPLICAS" --cluster-threshold "$THRESHOLD" --cluster-wait "$WAIT_SECONDS"
if cli_has set-access; then
    [ "$FORCE" != true ] || set -- "$@" --cluster-ignore-memory
    exec /etc/dunlin/cli --cluster reshape "$@"
fi

if cli_has --cluster-exact; then set -- "$@" --cluster-exact; fi
for _ in $(seq "$WAIT_SECONDS"); do
    if /etc/dunlin/cli -t 5 -h "$SERVICE-0.$SERVICE" CLUSTER INFO 2>/dev/null | grep -q cluster_state:ok; then
        exec /etc/dunlin/cli --cluster ensure "$@" --cluster-allow-few-masters
    fi
    sleep 1
done
fail "The cluster is down. The logs of its pods say why."
