#!/bin/sh
# Runs in the data folder, before the server. A pod that was down when a shrink removed it could not be emptied. With its old
# files it would stay outside the cluster, or bring deleted keys back. So they are put aside, and it joins as a new node.
# In any doubt they stay.
set -eu
first=$SERVICE-0.$SERVICE
id=$(awk '$3 ~ /myself/ { print $1 }' nodes.conf 2>/dev/null) || exit 0
members=$(timeout 3 /etc/dunlin/cli -h "$first" CLUSTER NODES 2>/dev/null | grep -o '^[0-9a-f]\{40\}') || exit 0
case $members in *"$id"*) exit 0 ;; esac

# True when every member's reply to CLUSTER $1 has the text $2.
all_say() {
    replies=$(timeout 30 /etc/dunlin/cli --cluster call "$first:6379" CLUSTER "$1") &&
        [ "$(echo "$replies" | grep -c "$2")" = "$(echo "$members" | wc -l)" ]
}

# It is the same cluster, it serves all slots, and none of its members knows this node.
{ grep -qF "$members" nodes.conf && all_say INFO cluster_slots_ok:16384 && all_say NODES myself; } || exit 0
case $replies in *"$id"*) exit 0 ;; esac

aside=removed-$id
mkdir -p "$aside"
rm -f access.conf
find . -mindepth 1 -maxdepth 1 ! -name nodes.conf ! -name 'removed-*' ! -name lost+found -exec mv -t "$aside" {} +
mv nodes.conf "$aside" # Last, so that an interrupted run is repeated.
echo "The cluster has removed this node. Its old files are in /data/$aside, which you may delete."
