#!/bin/sh
# Keeps `--cluster archive` running. The volume holds only the files that are on their way to the bucket.
# shellcheck source=/dev/null
. /etc/dunlin/archives
EXPIRY_ROUNDS=300

start_archiver() {
    unset DUNLIN_PASSWORD_KEY
    wait_for_password
    identify_installation
    # The id keeps a restored cluster out of the archive of its parent, which may have had the same names.
    [ "$CLUSTER_ID" != 0 ] || { echo "The cluster has no id yet."; return 1; }
    export INSTALLATION
    folder=/backups/$INSTALLATION
    mkdir -p "$folder" || return
    [ -n "$(find "$folder" -name '*.log')" ] || fetch_newest_log "$folder" || return
    echo "Archiving to $BUCKET/archive/$INSTALLATION"
    /etc/dunlin/cli --cluster archive "$SERVICE:6379" "$folder" --cluster-keep "$KEEP" \
        --cluster-copy-command '. /etc/dunlin/archives; upload_archive' &
    archiver=$!
}

# Returns when the archiver has ended, or needs another password or certificate.
watch_archiver() {
    round=0
    while kill -0 "$archiver" 2>/dev/null && [ "$(secrets_checksum)" = "$checksum" ]; do
        if [ $((round % EXPIRY_ROUNDS)) = 0 ]; then expire_generations & fi
        round=$((round + 1))
        sleep 2
    done
}

# The archiver writes and uploads its last seconds before it ends.
stop_archiver() {
    [ -n "$archiver" ] || return 0
    kill "$archiver" 2>/dev/null
    wait "$archiver"
    echo "The archiver has ended with status $?."
    archiver=
}

archiver=
trap 'stop_archiver; exit 0' TERM
# The container outlives an archiver that fails: a crashing pod would hold up every upgrade of the cluster.
while :; do
    checksum=$(secrets_checksum)
    start_archiver && watch_archiver
    stop_archiver
    [ "$(secrets_checksum)" != "$checksum" ] || sleep 5
done
