#!/bin/sh
# Copies this installation's backups from the bucket to backup.existingClaim.
# It is a Job of its own, so that a claim that is full or out of reach holds up no backup.
set -eu
wait_for_password
identify_installation
wanted=$(own_backups "$BUCKET")
for name in $(echo "$wanted" | head -n "$KEEP" | sort); do
    [ ! -f "/backups/$name/manifest.json" ] || continue
    # The bucket keeps no modes, and the users' file is private.
    (umask 077 && copy_backup "$BUCKET/$name" /backups "$name")
    find "/backups/$name" ! -name '*.acl' -exec chmod go+rX {} +
    sync -f /backups
    echo "Copied $name"
done
