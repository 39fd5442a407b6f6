#!/bin/bash
# usage, inside the namespaces of control_plane.sh: machine.sh on|off FOLDER NUMBER
# A machine with a kubelet, in a zone of its own. `off` is a power cut: its link goes first, then all its processes.
set -eu
here=$(dirname "$(readlink -f "$0")")
# shellcheck source=/dev/null
. "$here/isolation.sh"
state=$2 number=$3
name=node$number address=10.244.0.1$number
folder=$state/$name

case $1 in
on)
    mkdir -p "$folder/cni"
    ip netns add "$name"
    ip link add "$name" type veth peer name eth0 address "02:00:00:00:00:1$number" netns "$name"
    ip link set "$name" master br0 up
    # A pod's packets to a Service go back to the machine that they came from.
    [ "$number" != 4 ] || ip link set "$name" type bridge_slave hairpin on
    ip route replace "10.244.$number.0/24" via "$address"
    setsid "$0" enter "$state" "$number" >>"$folder/machine.log" 2>&1 </dev/null &
    exit
    ;;
off)
    ip link del "$name"
    kill -KILL "$(cat "$folder/pid")"
    exec ip netns del "$name"
    ;;
enter)
    echo $$ >"$folder/pid"
    for controller in /sys/fs/cgroup/*; do join_cgroup "$controller/$name"; done
    exec nsenter --net="/run/netns/$name" unshare --mount --pid --uts --ipc --cgroup --fork --kill-child --mount-proc \
        "$0" boot "$state" "$number"
    ;;
esac

[ $$ = 1 ]
become_host "$name" "$folder"
# Like systemd's system.slice. Otherwise each thread of the runtime weighs half as much as all pods together, and servers starve.
for controller in /sys/fs/cgroup/*; do join_cgroup "$controller/system"; done
echo 3072 >/sys/fs/cgroup/cpu/system/cpu.shares
[ "$number" != 4 ] || echo 4096 >/sys/fs/cgroup/cpu/cpu.shares # It runs most tests.
mount --make-rshared /
ip addr add "$address/24" dev eth0
ip link set eth0 up
ip route add default via 10.244.0.1

cat >cni/10-pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isGateway": true, "ipam": {"type": "host-local",
 "ranges": [[{"subnet": "10.244.$number.0/24"}]], "routes": [{"dst": "10.0.0.0/8"}]}}, {"type": "mesh.py"}]}
END
cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.zfs",
    "io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.devmapper"]
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/pause:1"
  restrict_oom_score_adj = true   # Asks for no more than the caller has.
  disable_apparmor = true
  stats_collect_period = 3600
[plugins."io.containerd.grpc.v1.cri".cni]
  bin_dir = "$state/plugins"
  conf_dir = "$folder/cni"
END
containerd --config containerd.toml >>containerd.log 2>&1 &
for _ in $(seq 120); do
    [ ! -S /run/containerd/containerd.sock ] || break
    sleep 0.5
done
[ -f kubelet.yaml ] || for image in "$state"/images/*; do
    if [[ $number == 4 || ${image##*/} != *previous* ]]; then ctr -n k8s.io images import "$image"; fi
done

cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $address
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
clusterDNS: [10.244.0.1]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
syncFrequency: 20s
oomScoreAdj: $(cat /proc/self/oom_score_adj)
maxOpenFiles: $(ulimit -Hn)
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
volumePluginDir: $folder/flex
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
END
if [ "$number" = 4 ]; then group=single; else group=three; fi
kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "$address" --housekeeping-interval 60s \
    --node-labels "topology.kubernetes.io/zone=zone-$number,machines=$group" >>kubelet.log 2>&1 &
sleep 10800 &
wait $!
