#!/bin/sh
# Writes a backup into a folder named after the time, then deletes the oldest. Only a complete backup gets such a name.
set -eu
cd /backups
rm -rf ./*.partial
name=$(date -u +%Y%m%dT%H%M%SZ)
mkdir "$name.partial"
/etc/dunlin/cli --cluster backup "$SERVICE:6379" "$name.partial" --cluster-pause "$PAUSE_MS"
mv "$name.partial" "$name"
sync .
printf '%s\n' [0-9]*T*Z | sort -r | tail -n "+$((KEEP + 1))" | xargs -r rm -r
echo "Backups:" [0-9]*T*Z
