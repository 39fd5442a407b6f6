#!/bin/sh
# Writes a backup to the volume. With a bucket, the volume is only scratch space, and the backup is copied to $BUCKET and $SECOND_COPY.
# Each place loses this installation's oldest backups once it has the new one, verified.
set -eu
cd /backups

# This installation's backups in a place that are beyond $KEEP.
expired_backups() {
    own=$(own_backups "$1") || return
    echo "$own" | grep -vxF "$name" | tail -n "+$KEEP"
}

# The manifest is copied last and deleted first, so that half a backup never looks complete.
copy_to() {
    for filter in --exclude --include; do
        rclone copy "$name.partial" "$1/$name" $filter /manifest.json
        rclone check --download "$name.partial" "$1/$name" $filter /manifest.json
    done
    expired=$(expired_backups "$1")
    folders=$(rclone lsf --dirs-only --dir-slash=false "$1")
    complete=$(list_backups "$1")
    interrupted=$(echo "$folders" | grep -vxF "$complete" |
        awk -v name="$name" -v own="-$INSTALLATION" '$0 < name && substr($0, 17) == own && own !~ /\.0$/')
    for old in $expired $interrupted; do
        rclone delete "$1/$old" --include /manifest.json
        rclone delete "$1/$old"
        [ ! -d "$1/$old" ] || rmdir "$1/$old"
    done
}

# Takes a place and a title.
report() {
    own=$(own_backups "$1")
    all=$(list_backups "$1")
    others=$(echo "$all" | grep -vxF "$own" | grep -vxF "$name" | sort | xargs)
    [ -z "$others" ] || echo "Left alone, since other installations made them: $others"
    echo "$2: $(printf '%s\n' "$own" "$name" | sort -u | xargs)"
}

wait_for_password
identify_installation
name=$(date -u +%Y%m%dT%H%M%SZ)-$INSTALLATION
# Installations may share the volume. No Job runs for a day.
find . -maxdepth 1 \( -name "*Z-$INSTALLATION.partial" -o -mtime +0 \( -name '*Z*.partial' -o -name '*Z*.download' \) \) -exec rm -rf {} +
# After backup.keep was lowered, a full volume has room again.
[ -n "$BUCKET" ] || for old in $(expired_backups . | tail -n +2); do rm -r "$old"; done
mkdir "$name.partial"
trap 'rm -rf "$name.partial"' EXIT
set -- --cluster-pause "$PAUSE_MS"
[ -z "$BUCKET" ] || set -- "$@" --cluster-local-users
if cli_has --cluster-no-note; then set -- "$@" --cluster-no-note; fi
/etc/dunlin/cli --cluster backup "$SERVICE:6379" "$name.partial" "$@"

if ! has_keys "$(cat "$name.partial/manifest.json")"; then
    older=$(newest_with_keys "${BUCKET:-.}")
    if [ -n "$older" ]; then
        echo "The cluster has no keys, so this backup is not kept. The newest one with keys is $older."
        exit 0
    fi
fi

if [ -z "$BUCKET" ]; then
    mv -T "$name.partial" "$name"
    sync .
    expired=$(expired_backups .)
    for old in $expired; do rm -r "$old"; done
    report . Backups
else
    # The Job is not repeated after this status. Each try could cost the bucket an older backup.
    trap 'rm -rf "$name.partial"; echo "$failure" >&2; exit 3' EXIT
    failure="The work in the bucket has failed."
    copy_to "$BUCKET"
    report "$BUCKET" "In the bucket"
    failure="The backup is in the bucket, but the copy to backup.existingClaim has failed."
    if [ -n "${SECOND_COPY:-}" ]; then
        export RCLONE_METADATA=true # The users' file stays private.
        copy_to "$SECOND_COPY"
        sync -f "$SECOND_COPY"
    fi
    trap 'rm -rf "$name.partial"' EXIT
fi

# For the alert about old backups, which must also notice a copy that fails.
/etc/dunlin/cli --cluster call "$SERVICE:6379" CLUSTER NOTEBACKUP --cluster-only-masters >/dev/null || true
