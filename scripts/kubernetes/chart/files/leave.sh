#!/bin/sh
# Runs before a pod stops, and its server waits for it. If the StatefulSet has shrunk without the Job `prepare`, the pods that go
# hand their slots over now. If they can't, the StatefulSet gets its size back (adr/0168).
# In a rollout or a rollback, the last copy of a shard waits until another one is ready.
# shellcheck source=/dev/null
set -eu
. /etc/dunlin/job
. /etc/dunlin/api
start=$(date +%s)
first=$SERVICE-0.$SERVICE

# Takes a percentage of the grace period.
seconds_until() {
    echo $((start + GRACE_SECONDS * $1 / 100 - $(date +%s)))
}

# Sets $count. A size of 0 stops the whole cluster, and leaves no pod to take slots.
is_removed() {
    stateful_set=$(api "statefulsets/$SERVICE" --retry 2) || return
    count=$(field "$stateful_set" replicas)
    [ "$count" -gt 0 ] && [ "${POD_NAME##*-}" -ge "$count" ]
}

is_member() {
    members | grep -q ' primary '
}

# The controller may delete pods before it publishes the new revision.
# When an unfinished rollout is rolled back, both revisions of the StatefulSet are the earlier one. Only the pod has another.
is_rollout() {
    sleep 2
    stateful_set=$(api "statefulsets/$SERVICE") && [ "$(field "$stateful_set" replicas)" -gt 0 ] || return
    wanted=$(field "$stateful_set" updateRevision)
    [ "$(field "$stateful_set" currentRevision)" = "$wanted" ] || return 0
    own_pod=$(api "pods/$POD_NAME" --retry 2) && [ "$(field "$own_pod" controller-revision-hash)" != "$wanted" ]
}

# Prints the other pods of this pod's shard. Replicas restart first, so it prints none for a replica whose primary is up.
partners() {
    members | awk '$5 == "myself" { own = $4; next } { pods[$4] = pods[$4] " " $1 } $3 == "primary" && $5 == "up" { served[$4] }
        END { if (own != "-" && !(own in served)) print pods[own] }'
}

# Takes a percentage of the grace period, at which the wait ends.
wait_for_other_copy() {
    while others=$(partners) && [ -n "$others" ] && [ "$(seconds_until "$1")" -gt 0 ]; do
        # After a shrink the Role no longer names the pods that were to go, but the service's endpoints list them.
        ready=$(api "endpointslices?labelSelector=kubernetes.io/service-name=$SERVICE" | tr '[' '\n' | grep '"serving":true,"terminating":false') || true
        for pod in $others; do
            case $ready in *"\"$pod\""*) return ;; esac
        done
        [ -n "${has_waited:-}" ] || echo "This pod has the last copy of its shard. It waits until one of these is ready:$others"
        has_waited=yes
        sleep 1
    done
}

if ! { is_removed && is_member; }; then
    ! is_rollout || wait_for_other_copy 65 # The rest of the grace period is for the final save.
    exit 0
fi
size=$(($(members | sed -n 's/^[^ ]*-\([0-9]\{1,\}\) .*/\1/p' | sort -n | tail -n 1) + 1))
REPLICAS=$(field "$stateful_set" dunlin/replicas-per-shard)
SHARDS=$((count / (REPLICAS + 1)))
echo "The StatefulSet has shrunk to $count pods, and this one is still a member."
while [ $((count % (REPLICAS + 1))) = 0 ] && left=$(seconds_until 65) && [ "$left" -gt 0 ] && is_member && is_removed; do
    # The last pod works for all. Status 143 means that a Job has taken over.
    if members | grep -v ' down$' | tail -n 1 | grep -q ' myself$' && ! is_reshaping -h "$first"; then
        # shellcheck disable=SC2046 # One argument for each pod.
        timeout -k 5 "$left" /etc/dunlin/cli --cluster reshape $(pods) --cluster-masters "$SHARDS" --cluster-replicas "$REPLICAS" \
            --cluster-wait 30 || [ $? = 143 ] || break
    fi
    sleep 2
done
is_member || exit 0

echo "The pods that go were not emptied, so the StatefulSet gets its $size pods back."
if is_removed; then
    api_patch "statefulsets/$SERVICE/scale" "{\"spec\": {\"replicas\": $size}}"
    # A run that went on would forget the pods while they restart. This name counts as a newer run, which ends it.
    timeout 3 /etc/dunlin/cli -h "$first" SUBSCRIBE __dunlin__:reshape:9 >/dev/null || true
fi
while is_reshaping -h "$first" && [ "$(seconds_until 75)" -gt 0 ]; do sleep 1; done
wait_for_other_copy 90
