# shellcheck shell=sh
# The two places of backups: `.` is the volume, and $BUCKET the bucket. In both, a backup is a folder that is named after its time.
NAME_PATTERN='[0-9]\{8\}T[0-9]\{6\}Z'
if [ -f /var/run/secrets/s3/ca.crt ]; then export RCLONE_CA_CERT=/var/run/secrets/s3/ca.crt; fi

# The complete backups of a place, the newest first.
list_backups() {
    if [ "$1" = . ]; then
        files=$(printf '%s\n' */manifest.json)
    else
        files=$(rclone lsf --recursive --max-depth 2 --files-only "$1") || return
    fi
    printf '%s\n' "$files" | sed -n "s|^\($NAME_PATTERN\)/manifest.json$|\1|p" | sort -r
}

# Takes a manifest's text. Those of 0.2.0 don't count their keys.
has_keys() {
    case $1 in *'"keys":'[1-9]*) ;; *'"keys":0'*) return 1 ;; esac
}

# The newest backup of a place that has keys, or nothing.
newest_with_keys() {
    names=$(list_backups "$1") || return
    for each in $names; do
        manifest=$(if [ "$1" = . ]; then cat "$each/manifest.json"; else rclone cat "$1/$each/manifest.json"; fi) || return
        if has_keys "$manifest"; then
            echo "$each"
            return
        fi
    done
}
