#!/bin/sh
# Writes a backup to the volume and copies it to the bucket. Each place loses its oldest backups once it has the new one, verified.
set -eu
cd /backups
rm -rf ./*.partial
wait_for_password
name=$(date -u +%Y%m%dT%H%M%SZ)
mkdir "$name.partial"
set -- --cluster-pause "$PAUSE_MS"
[ -z "$BUCKET" ] || set -- "$@" --cluster-local-users
if cli_has --cluster-no-note; then set -- "$@" --cluster-no-note; fi
/etc/dunlin/cli --cluster backup "$SERVICE:6379" "$name.partial" "$@"

if ! has_keys "$(cat "$name.partial/manifest.json")"; then
    for place in . ${BUCKET:+"$BUCKET"}; do
        older=$(newest_with_keys "$place")
        [ -n "$older" ] || continue
        rm -r "$name.partial"
        echo "The cluster has no keys, so this backup is not kept: $older stays the latest."
        exit 0
    done
fi
mv "$name.partial" "$name"
sync .
list_backups . | grep -vx "$name" | tail -n "+$KEEP" | xargs -r rm -r
echo "Backups:" [0-9]*T*Z

if [ -n "$BUCKET" ]; then
    # The Job is not repeated after this status. Each try would cost the volume an older backup.
    trap 'echo "The backup is on the volume, but the work in the bucket has failed." >&2; exit 3' EXIT
    for filter in --exclude --include; do
        rclone copy "$name" "$BUCKET/$name" $filter /manifest.json
        rclone check --download "$name" "$BUCKET/$name" $filter /manifest.json
    done
    complete=$(list_backups "$BUCKET")
    kept=$(echo "$complete" | grep -vx "$name" | head -n "$((KEEP - 1))")
    folders=$(rclone lsf --dirs-only --dir-slash=false "$BUCKET")
    # Also the remains of interrupted copies. The manifest goes first, so that half a backup never looks complete.
    for old in $(echo "$folders" | grep -x "$NAME_PATTERN" | grep -vxF "$kept" | awk -v name="$name" '$0 < name'); do
        rclone delete "$BUCKET/$old" --include /manifest.json
        rclone delete "$BUCKET/$old"
    done
    trap - EXIT
    echo "In the bucket: $(list_backups "$BUCKET" | sort | xargs)"
fi

# For the alert about old backups, which must also notice a copy that fails.
/etc/dunlin/cli --cluster call "$SERVICE:6379" CLUSTER NOTEBACKUP --cluster-only-masters >/dev/null || true
