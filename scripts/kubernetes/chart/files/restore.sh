#!/bin/sh
# Loads a backup from the volume or the bucket into the running cluster, which may have another shape.
set -eu
cd /backups

# Runs a function of store.sh for each place.
in_all_places() {
    "$1" . && { [ -z "$BUCKET" ] || "$1" "$BUCKET"; }
}

# Only shared state keeps restored users through a restart.
can_share() {
    ! grep -qi '^ *cluster-shared-state.*no' /etc/dunlin/dunlin.conf && cli_has --cluster-start-sharing &&
        { [ "$(cat /etc/dunlin/has-cluster-secret)" = true ] || [ -f /var/run/secrets/tls/tls.crt ]; }
}

# If the cluster's own backup has further users, they were removed on purpose.
is_of_another_cluster() {
    ! /etc/dunlin/cli -t 10 -h "$SERVICE" CLUSTER NODES | grep -o '^[0-9a-f]\{40\}' | grep -qFf - "$folder/manifest.json"
}

if [ "$BACKUP" = latest ]; then
    found=$(in_all_places newest_with_keys)
    [ -n "$found" ] || found=$(in_all_places list_backups)
    BACKUP=$(echo "$found" | sort | tail -n 1)
    [ -n "$BACKUP" ] || fail "There is no backup."
fi
folder=$BACKUP
if [ ! -d "$folder" ]; then
    found=$(in_all_places list_backups)
    echo "$found" | grep -qxF "$BACKUP" || fail "There is no such backup. These exist: $(echo "$found" | sort -u | xargs)"
    rm -rf ./*.download
    folder=$BACKUP.download
    trap 'rm -rf "$folder"' EXIT
    (umask 077 && rclone copy "$BUCKET/$BACKUP" "$folder")
fi

set -- --cluster-restore-on-conflict "$ON_CONFLICT" --cluster-yes
if [ "$PLAN" = true ]; then set -- "$@" --plan; fi
if [ "$PARTIAL" = true ]; then set -- "$@" --cluster-restore-partial; fi
# The backup's password for `default` would lock out the replicas and the Jobs.
if cli_has --cluster-keep-users; then set -- "$@" --cluster-keep-users; fi
wait_for_password
if can_share && is_of_another_cluster; then set -- "$@" --cluster-start-sharing; fi
echo "Restoring $BACKUP"
/etc/dunlin/cli --cluster restore "$SERVICE:6379" "$folder" "$@" &
trap 'kill $!; wait; exit 143' TERM
wait $!
