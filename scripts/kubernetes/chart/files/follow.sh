#!/bin/sh
# Runs beside each server. At its start, and when the Secret or the users change, it applies them to all running nodes.
# It also gives its own server changed options, and labels its pod with its shard for the disruption budgets.
# shellcheck source=/dev/null
set -eu
. /etc/dunlin/api
. /etc/dunlin/members
trap 'exit 0' TERM
umask 077
cd /run/dunlin/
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

# For a restart of the server's container.
write_config() {
    cat access.conf pod.conf >dunlin.new && mv dunlin.new dunlin.conf
}

read_wanted() {
    sh /etc/dunlin/access >access.new || return
    cat access.new /etc/dunlin/dunlin.conf >wanted.conf
    cat former.conf access.conf wanted.conf | awk '!seen[$0]++' >former.new
    mv former.new former.conf
    keep_former
    mv access.new access.conf && write_config
}

# The service's name may lack this pod for some seconds.
apply() {
    DUNLIN_NO_LOGIN=yes /etc/dunlin/cli -t 2 --cluster set-access "$SERVICE:6379" 127.0.0.1:6379 \
        --cluster-config wanted.conf --cluster-former-config former.conf
}

# Options of another revision may not suit this server, and its pod is about to be replaced.
read_options() {
    chart=/etc/dunlin/${version##*[[:space:]]}
    [ "$(cat "$chart/revision" 2>/dev/null)" = "$REVISION" ] || return 0
    sh /etc/dunlin/options "$chart" >pod.new || return
    cmp -s pod.new pod.conf || { dunlin-server --print-config pod.new >/dev/null && mv pod.new pod.conf && write_config; }
}

# The options come last, since they tell the Job `reshape` that this pod is done. A node that is down does not hold them up.
follow() {
    read_options || return
    status=0
    result=$({ read_wanted || { echo "[ERR] The users stay as they are."; false; } && apply; } 2>&1) || status=1
    echo "$result"
    if echo "$result" | grep -F '[ERR]' | grep -qv 'Some nodes were left out'; then grep -qi '^ *aclfile ' pod.conf || return; fi
    cmp -s pod.conf applied.conf || sh /etc/dunlin/reconfigure || return
    return $status
}

# Prints the label's value as JSON. Shards are numbered in the order of their slots. A cluster that was reshaped by hand may not
# fit the budgets and the Role. Then no pod has a number, so that all fall under the common budget.
shard_number() {
    members | awk 'NR == FNR { shape[$1] = $2; pods = shape["cluster-bootstrap-expect"]; next }
        $3 == "primary" { slots[$4]; shards++ } $3 == "replica" { replicas++ } $5 == "myself" && $4 != "-" { own = $4 }
        { sub(/.*-/, "", $1); added += $1 + 0 >= pods }
        END { for (slot in slots) rank += slot + 0 < own + 0
            fits = !added && replicas && shards * (shape["cluster-bootstrap-replicas"] + 1) <= pods
            print fits && own != "" ? "\"" rank + 0 "\"" : "null" }' /etc/dunlin/shape.conf -
}

# A pod drops an outdated number at once and takes the new one two rounds later, so that no budget counts pods of two shards.
label_pod() {
    # shellcheck disable=SC3013 # Debian's shell has -nt. The server writes nodes.conf at each change of the cluster.
    if [ "$label" != null ] && [ "$label" = "$seen_number" ] && [ asked -nt /data/nodes.conf ] && [ $((round % 10)) != 0 ]; then
        return
    fi
    : >asked
    number=$(shard_number)
    [ "$number" = "$seen_number" ] || seen_number=$number seen_round=$round
    [ $((round - seen_round)) -ge 2 ] || number=null
    [ "$number" != "$label" ] || return 0
    api_patch "pods/$POD_NAME" "{\"metadata\": {\"labels\": {\"dunlin/shard\": $number}}}" && label=$number
}

# An ordinary failover ends within these rounds.
watch_cache() {
    [ "$(timeout 20 /etc/dunlin/cli CLUSTER INFO 2>&1 | grep -c 'cluster_state:ok\|cluster_slots_ok:16384')" != 2 ] || whole_round=$round
    [ $((round - whole_round)) -ge 3 ] || return 0
    whole_round=$round
    timeout 600 sh /etc/dunlin/refill &
    wait $!
}

[ -f former.conf ] || cat $kept >former.conf 2>/dev/null || true
applied='' told='' is_shared='' label=null seen_number='' round=0 whole_round=0
[ ! -f asked ] || label=unknown # This container has restarted.
if grep -qi '^ *cluster-shared-state.*yes' pod.conf; then is_shared=yes; fi
while :; do
    if [ -z "$is_shared" ] && [ -f /data/nodes.conf.shared ]; then
        is_shared=yes
        keep_former || true
    fi
    round=$((round + 1))
    find_zone || true
    if [ ! -f external ] || [ $((round % 10)) = 0 ]; then find_external || true; fi
    version=$(for file in zone external; do [ ! -s $file ] || { read -r line <$file; echo "$line"; }; done
        exec readlink /var/run/secrets/auth/..data /etc/dunlin/..data)
    if [ "$version" != "$applied" ]; then
        if output=$(follow 2>&1); then
            applied=$version
            cp wanted.conf former.conf
            keep_former || true
        fi
        [ "$output" = "$told" ] && [ "$version" != "$applied" ] || printf '%s %s\n' "$(date -u +%FT%TZ)" "$output"
        told=$output
    fi
    [ "$LABELS_POD" != true ] || label_pod || true
    [ "$IS_CACHE" != true ] || watch_cache || true
    pause 3
done
