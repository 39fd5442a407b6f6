#!/bin/sh
# `helm test`: the cluster is whole, has its shape, takes a write, asks for the password, and would survive the loss of a machine.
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

# The votes follow a change within seconds.
for _ in 1 2 3 4 5; do
    risks=$(single_points) || exit 0
    sleep 2
done
# This pod prefers a machine without servers, even a cordoned one. If it shares one with them, there is no other.
machines=$({ echo "$NODE_NAME"; for pod in $(pods | cut -d . -f 1); do machine_of "$pod"; done; } | sort -u | wc -l)
case $MUST_SURVIVE-$machines in
false-* | auto-[12]) echo "Warning: $risks" ;;
*) fail "$risks It takes pods on three machines. To accept the risk, set spread.required=false." ;;
esac
