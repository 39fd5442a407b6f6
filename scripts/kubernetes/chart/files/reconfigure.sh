#!/bin/sh
# Gives the running server the options in which pod.conf differs from applied.conf, in one CONFIG SET. Runs in /run/dunlin.
set -eu

# One line for each option. The server resolves aliases and repeated lines, and prints defaults as `#name value`.
values_of() {
    all=$(dunlin-server --print-config "$1")
    printf '%s\n' "$all" | awk '/^#?[a-z]/ {
        sub(/^#/, ""); name = $1; sub(/^[^ ]* /, "")
        values[name] = values[name] (count[name]++ ? " " : "") $0
    } END { for (name in values) if (name != "user") print name, values[name] ~ /^"/ ? values[name] : "\"" values[name] "\"" }'
}

values_of applied.conf >applied.values
values_of pod.conf >pod.values
changes=$(grep -vxFf applied.values pod.values) || true
printf '%s\n' "$changes" | sed -n 's/ "\.\.\."$/ has no default that CONFIG SET could restore. It is unset at the next restart./p'
changes=$(printf '%s\n' "$changes" | grep -v ' "\.\.\."$') || true
if [ -n "$changes" ]; then
    reply=$({ printf 'CONFIG SET %s' "$changes" | tr '\n' ' '; echo; } | timeout 60 /etc/dunlin/cli 2>&1) || true
    [ "$reply" = OK ] || { echo "The server has not taken the new options: $reply"; exit 1; }
    echo "Options set: $(printf '%s\n' "$changes" | cut -d ' ' -f 1 | sort | xargs)"
fi
cp pod.conf applied.conf
