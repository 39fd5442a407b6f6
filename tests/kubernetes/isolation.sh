# shellcheck shell=bash
# Functions for a process that becomes a host of its own.

# Takes the folder of a cgroup, which may be new.
join_cgroup() {
    mkdir -p "$1"
    for file in cpuset.cpus cpuset.mems; do
        if [ -f "$1/$file" ] && [[ $1 == */cpuset/* ]]; then cat "$1/../$file" >"$1/$file"; fi
    done
    echo $$ >"$1/cgroup.procs"
}

# Takes the host's name and folder. Runs in new namespaces.
become_host() {
    hostname "$1"
    mkdir -p "$2"/{lib,log,sysctl}
    mount -t tmpfs none /run
    mount --bind "$2/lib" /var/lib
    mount --bind "$2/log" /var/log
    mount -t sysfs none /sys
    mount -t tmpfs none /sys/fs/cgroup
    for controller in cpu cpuacct cpuset memory devices freezer blkio pids; do
        mkdir /sys/fs/cgroup/$controller
        mount -t cgroup -o $controller none /sys/fs/cgroup/$controller
    done
    mkdir /sys/fs/cgroup/systemd
    mount -t cgroup -o none,name=systemd none /sys/fs/cgroup/systemd
    # The kubelet would write these for the whole machine. It gets private files instead.
    for setting in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys \
        kernel/keys/root_maxbytes; do
        [ -e /proc/sys/$setting ] || continue
        cat /proc/sys/$setting >"$2/sysctl/${setting##*/}"
        mount --bind "$2/sysctl/${setting##*/}" /proc/sys/$setting
    done
    # These belong to the host's own network namespace.
    echo 1 >/proc/sys/net/ipv4/ip_forward
    for link in all default; do echo 0 >/proc/sys/net/ipv4/conf/$link/send_redirects; done
    ip link set lo up
    cd "$2" || exit
}
