#!/bin/sh
# `helm test`: the cluster is whole, has its shape, takes a write and asks for the password.
set -eu
cli=/etc/dunlin/cli
wait_for_password

$cli --cluster check "$SERVICE:6379"
nodes=$($cli -h "$SERVICE" CLUSTER NODES)
found=$(echo "$nodes" | awk '$3 ~ /fail/ { next } NF > 8 && $3 ~ /master/ { replicas[$1] += 0 } $3 ~ /slave/ { replicas[$4]++ }
    END { for (id in replicas) print replicas[id] }' | sort | uniq -c | awk '{ print $1 " shards with " $2 " replicas" }')
[ "$found" = "$SHARDS shards with $REPLICAS replicas" ] || fail "The cluster has $found."

key="dunlin-helm-test:$(date +%s)"
$cli -e -c -h "$SERVICE" SET "$key" written EX 60
[ "$($cli -c -h "$SERVICE" GETDEL "$key")" = written ] || fail "A key that was written can't be read."
printf 'RESET\nDBSIZE\n' | $cli -h "$SERVICE" 2>&1 | grep -q NOAUTH || fail "The cluster serves clients without a password."
