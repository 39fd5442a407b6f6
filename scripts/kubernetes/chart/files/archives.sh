# shellcheck shell=sh
# Functions for the archives in a bucket. Each installation has its own, in $BUCKET/archive/INSTALLATION.
# An archive has a folder for each generation, named by the time at which it began (docs/internals/spec/archive.md).
# A moment needs its generation, and may need the one before and the one after.

# Takes a time as `date` reads it, and prints it as the name of a generation.
generation_at() {
    date -d "$1" -u +%Y%m%dT%H%M%SZ
}

# Takes a duration such as 7d, and optionally the Unix time from which it counts back.
generation_ago() {
    case $1 in *s) unit=1 ;; *m) unit=60 ;; *h) unit=3600 ;; *) unit=86400 ;; esac
    generation_at "@$((${2:-$(date -d now +%s)} - ${1%?} * unit))"
}

# Takes an installation. Prints its generations, the oldest first.
list_generations() {
    folders=$(rclone lsf --dirs-only --dir-slash=false "$BUCKET/archive/$1") || return
    echo "$folders" | grep -x "$NAME_PATTERN" | sort
}

# Takes generations. Prints those whose names may be later than their beginnings. Names never go back, so after the
# archiver's clock was ahead they lie in the future, and each is one second after the one before.
doubtful_generations() {
    echo "$1" | awk -v now="$(generation_at now)" 'NF {
        second = substr($0, 10, 2) * 3600 + substr($0, 12, 2) * 60 + substr($0, 14, 2)
        if (NR > 1 && second == (previous_second + 1) % 86400) print previous "\n" $0
        else if ($0 > now) print
        previous = $0; previous_second = second
    }' | uniq
}

# Takes an installation. Prints the name and the beginning of each generation, the oldest first.
# A generation with a doubtful name began no later than the bucket received its first log file.
date_generations() {
    names=$(list_generations "$1") || return
    first_logs=$(doubtful_generations "$names" | sed 's|$|/00000001.log|')
    uploads=
    [ -z "$first_logs" ] || uploads=$(echo "$first_logs" | TZ=UTC rclone lsf --recursive --files-only --files-from-raw - \
        --no-traverse --use-server-modtime --format pt "$BUCKET/archive/$1") || return
    for name in $names; do
        uploaded=$(echo "$uploads" | sed -n "/^$name/ { s/.*;//; s/[-:]//g; s/ /T/; s/\$/Z/; p; }")
        echo "$name $(printf '%s\n' "$name" "${uploaded:-$name}" | sort | head -n 1)"
    done
}

# Takes the output of date_generations and two times. Prints the generations that the moments between these times need.
needed_generations() {
    echo "$1" | awk -v from="$2" -v to="$3" 'NF { names[NR] = $1; first += $2 <= from; last += $2 <= to }
        END { for (i = first - 1; i <= last + 1; i++) if (i in names) print names[i] }'
}

# Only the bucket's files and the time decide, so the loss of the archiver's volume deletes nothing.
# Nor does a clock that jumps ahead: the earlier of this pod's and a server's counts.
expire_generations() {
    all=$(date_generations "$INSTALLATION") || return
    server_time=$(/etc/dunlin/cli -t 10 -h "$SERVICE" TIME | grep -m 1 -xE '[0-9]+') || return
    oldest=$({ generation_ago "$KEEP"; generation_ago "$KEEP" "$server_time"; } | sort | head -n 1)
    kept=$(needed_generations "$all" "$oldest" "$oldest" | head -n 1)
    for each in $(echo "$all" | awk -v kept="$kept" '$1 < kept { print $1 }'); do
        rclone delete "$BUCKET/archive/$INSTALLATION/$each" --rmdirs || return
        echo "Deleted the generation $each from the bucket."
    done
}

# Takes a path below the current folder. With several, rclone would go on after a failure and leave a hole in the bucket.
upload_file() {
    rclone copyto "$1" "$BUCKET/archive/$INSTALLATION/$1" --no-update-modtime --contimeout 10s --timeout 1m
}

# The archiver's copy command. It moves the finished files to the bucket, and leaves the newest log file for a restart.
upload_archive() {
    cd "$DUNLIN_ARCHIVE" || return
    # The log files are listed first and sent last, so the bucket has every snapshot that one of them names.
    logs=$(find . -ignore_readdir_race -name '*.log' -printf '%P\n' | sort)
    snapshots=$(find . -ignore_readdir_race -name '*.rdb' -printf '%P\n')
    for each in $snapshots; do
        upload_file "$each" || return
        rm -f "$each"
    done
    newest=$(echo "$logs" | tail -n 1)
    for each in $logs; do
        [ -e "$each.sent" ] || upload_file "$each" || return
        if [ "$each" = "$newest" ]; then touch "$each.sent"; else rm -f "$each" "$each.sent"; fi
    done
    printf '%s\n' *Z | awk -v current="${newest%/*}" '$0 < current' | xargs -r rmdir --ignore-fail-on-non-empty
}

# Takes the archiver's folder. With the newest log file of the bucket, a new pod goes on where the last one has stopped.
fetch_newest_log() {
    all=$(list_generations "$INSTALLATION") || return
    for each in $(echo "$all" | sort -r); do
        files=$(rclone lsf --files-only "$BUCKET/archive/$INSTALLATION/$each") || return
        newest=$(echo "$files" | grep '\.log$' | sort | tail -n 1)
        [ -n "$newest" ] || continue
        rclone copyto "$BUCKET/archive/$INSTALLATION/$each/$newest" "$1/$each/$newest.partial" &&
            mv "$1/$each/$newest.partial" "$1/$each/$newest"
        return
    done
}

refuse_archive() {
    fail "$1 Name an installation in restore.installation, or another place in restore.s3. These installations have an archive here:
${installations:-none}"
}

# Sets $candidates to the installations that $MADE_BY means, as in restore.sh.
find_archives() {
    [ -n "$BUCKET" ] || fail "An archive is in a bucket: set backup.s3 or restore.s3."
    installations=$(rclone lsf --dirs-only --dir-slash=false "$BUCKET/archive")
    case ${MADE_BY:-own} in
    any) candidates=$(echo "$installations" | grep .) || refuse_archive "There is no archive." ;;
    own) candidates=$(echo "$installations" | grep -xF "$INSTALLATION") || refuse_archive "This installation has no archive here." ;;
    *) candidates=$(echo "$installations" | grep -xF "$MADE_BY") || refuse_archive "$MADE_BY has no archive here." ;;
    esac
}

# Takes an installation, two times, a folder, and optionally a pattern of files to leave out.
fetch_generations() {
    all=$(date_generations "$1")
    # The newest comes first. The archiver may begin another meanwhile, and the end of the one before it must not be missing then.
    for each in $(needed_generations "$all" "$2" "$3" | sort -r); do
        rclone copy "$BUCKET/archive/$1/$each" "$4/$each" --transfers 16 ${5:+--exclude "$5"}
    done
}

# Takes an installation and a folder with some of its generations. Each snapshot becomes a sparse file of its size, so that
# `history` sees which are missing or cut short.
make_snapshot_placeholders() {
    for each in "$2"/*Z; do
        [ -d "$each" ] || continue
        files=$(rclone lsf --files-only --format sp --separator ' ' --include '*.rdb' "$BUCKET/archive/$1/${each##*/}") || return
        echo "$files" | while read -r size name; do [ -z "$name" ] || truncate -s "$size" "$each/$name"; done
    done
}

# Takes a time or an event as `--cluster restore` does, and a folder for the generations that it needs.
fetch_moment() {
    moment=$(generation_at "$(echo "${1%@*}" | sed 's/^[0-9.]*$/@&/; s/^latest$/9999-01-01/')") ||
        fail "$1 is neither a time, such as 2027-01-31T12:00:00Z, nor an event that the Job history has listed."
    find_archives
    # The installation that replaces a lost one has an archive too, which begins after the moment.
    begun=
    for candidate in $candidates; do
        all=$(date_generations "$candidate")
        [ -z "$(echo "$all" | awk -v moment="$moment" 'NF && $2 <= moment')" ] || begun=${begun:+$begun }$candidate
    done
    chosen=${begun:-$candidates}
    [ "$(echo "$chosen" | wc -w)" = 1 ] || refuse_archive "It is unclear which archive is meant."
    echo "Restoring from the archive of $chosen"
    fetch_generations "$chosen" "$moment" "$moment" "$2"
}
