#!/bin/sh
# Loads a backup into the running cluster, which may have another shape.
set -eu
cd /backups
if [ "$BACKUP" = latest ]; then BACKUP=$(printf '%s\n' [0-9]*T*Z | sort | tail -n 1); fi
[ -d "$BACKUP" ] || { echo "There is no such backup. The volume has: $(ls)" >&2; exit 1; }
echo "Restoring $BACKUP"
exec /etc/dunlin/cli --cluster restore "$SERVICE:6379" "$BACKUP" --cluster-restore-on-conflict "$ON_CONFLICT" --cluster-yes
