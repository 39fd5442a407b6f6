# shellcheck shell=sh
# Functions for the places of backups: `.` is the volume, and any other place is a path for rclone, such as $BUCKET.
# A backup is a folder named TIME-INSTALLATION, and an installation is NAMESPACE.NAME.CLUSTER_ID (adr/0165).
# Up to 0.3.0 the folder's name was only the time.
NAME_PATTERN='[0-9]\{8\}T[0-9]\{6\}Z'
if [ -f /var/run/secrets/s3/ca.crt ]; then export RCLONE_CA_CERT=/var/run/secrets/s3/ca.crt; fi

# Sets $INSTALLATION, and $NODE_IDS to the cluster's members. The cluster id is 0 if the nodes have agreed on none.
identify_installation() {
    # The service's name may lead to a pod that has not joined yet.
    for _ in 1 2 3 4 5; do
        answer=$(printf 'CLUSTER INFO\nCLUSTER NODES\n' | /etc/dunlin/cli -t 10 -h "$SERVICE") || true
        CLUSTER_ID=$(echo "$answer" | sed -n 's/^cluster_id:\([0-9]*\).*/\1/p')
        [ "${CLUSTER_ID:=0}" = 0 ] || break
    done
    NODE_IDS=$(echo "$answer" | grep -o '^[0-9a-f]\{40\}') || true
    INSTALLATION=${POD_NAMESPACE:-default}.$SERVICE.$CLUSTER_ID
}

# The complete backups of a place, of all installations, the newest first.
list_backups() {
    if [ "$1" = . ]; then
        files=$(printf '%s\n' */manifest.json)
    else
        files=$(rclone lsf --recursive --max-depth 2 --files-only "$1") || return
    fi
    printf '%s\n' "$files" | sed -n "s|^\($NAME_PATTERN\(-[a-z0-9.-]*\)\{0,1\}\)/manifest.json$|\1|p" | sort -r
}

# Takes a place, and the path of a file in it.
read_file() {
    if [ "$1" = . ]; then cat "$2"; else rclone cat "$1/$2"; fi
}

# Takes the start of a path. Sets $folder to a new folder, which is deleted when the script ends.
make_scratch_folder() {
    folder=$(mktemp -d "$1.XXXXXX.download")
    trap 'rm -rf "$folder"' EXIT
}

# Takes the name of a backup.
has_cluster_id() {
    case $1 in *Z | *.0) return 1 ;; esac
}

# Takes a text and node ids, one on each line.
names_a_node() {
    [ -n "$2" ] && echo "$1" | grep -qF "$2"
}

# The complete backups of a place that this installation has made, the newest first. Without a cluster id, the node ids decide.
own_backups() {
    names=$(list_backups "$1") || return
    for each in $names; do
        if has_cluster_id "$each" && [ "$CLUSTER_ID" != 0 ]; then
            [ "${each#*-}" = "$INSTALLATION" ] || continue
        else
            manifest=$(read_file "$1" "$each/manifest.json") || return
            names_a_node "$manifest" "$NODE_IDS" || continue
        fi
        echo "$each"
    done
}

# Takes a manifest's text. Those of 0.2.0 don't count their keys.
has_keys() {
    case $1 in *'"keys":'[1-9]*) ;; *'"keys":0'*) return 1 ;; esac
}

# Takes a place and optionally some of its backups, the newest first. Prints the newest one that has keys, or nothing.
newest_with_keys() {
    names=${2-$(list_backups "$1")} || return
    for each in $names; do
        manifest=$(read_file "$1" "$each/manifest.json") || return
        if has_keys "$manifest"; then
            echo "$each"
            return
        fi
    done
}

# Takes a place and the name of the new backup. Prints this installation's other backups that are beyond $KEEP.
expired_backups() {
    own=$(own_backups "$1") || return
    echo "$own" | grep -vxF "$2" | tail -n "+$KEEP"
}

# Takes a backup's folder, a place for rclone, and the backup's name. Then deletes the expired and the interrupted ones there.
# The manifest is copied last and deleted first, so that half a backup never looks complete.
copy_backup() {
    for filter in --exclude --include; do
        rclone copy "$1" "$2/$3" $filter /manifest.json
        rclone check --download "$1" "$2/$3" $filter /manifest.json
    done
    expired=$(expired_backups "$2" "$3")
    folders=$(rclone lsf --dirs-only --dir-slash=false "$2")
    complete=$(list_backups "$2")
    interrupted=$(echo "$folders" | grep -vxF "$complete" |
        awk -v name="$3" -v own="-$INSTALLATION" '$0 < name && substr($0, 17) == own && own !~ /\.0$/')
    for old in $expired $interrupted; do
        rclone delete "$2/$old" --include /manifest.json
        rclone delete "$2/$old"
        [ ! -d "$2/$old" ] || rmdir "$2/$old"
    done
}
