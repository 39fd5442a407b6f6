#!/bin/sh
# Loads a backup into the running cluster, which may have another shape.
set -eu
cd /backups
if [ "$BACKUP" = latest ]; then BACKUP=$(printf '%s\n' [0-9]*T*Z | sort | tail -n 1); fi
[ -d "$BACKUP" ] || { echo "There is no such backup. The volume has: $(ls)" >&2; exit 1; }
set -- --cluster-restore-on-conflict "$ON_CONFLICT" --cluster-yes
if [ "$PLAN" = true ]; then set -- "$@" --plan; fi
if [ "$PARTIAL" = true ]; then set -- "$@" --cluster-restore-partial; fi
echo "Restoring $BACKUP"
exec /etc/dunlin/cli --cluster restore "$SERVICE:6379" "$BACKUP" "$@"
