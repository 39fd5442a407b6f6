#!/bin/bash
# usage: node.sh FOLDER IMAGE.tar...
# A one-node Kubernetes in namespaces of its own (network, mounts, processes, cgroups). It has no route to the outside, changes no
# setting of the machine, and ends after three hours or when this process is killed. As root, with cgroup v1. lab.py drives it.
set -eu
state=$1
if [ $$ != 1 ]; then
    mkdir -p "$state"/{lib,log,cni,volumes,sysctl}
    # The cgroups of pods nest below the caller's own, so its limits hold for them.
    while IFS=: read -r _ name path; do
        name=${name#name=}
        group=/sys/fs/cgroup/${name:-unified}${path%/}/dunlin-kubernetes-$$
        mkdir "$group"
        echo "$group" >>"$state/cgroups"
        if [ "$name" = cpuset ]; then
            cat "$group/../cpuset.cpus" >"$group/cpuset.cpus"
            cat "$group/../cpuset.mems" >"$group/cpuset.mems"
        fi
        echo $$ >"$group/cgroup.procs"
    done <<<"$(cat /proc/self/cgroup)"
    exec unshare --net --mount --pid --uts --ipc --cgroup --fork --kill-child --mount-proc "$0" "$@"
fi
shift
here=$(dirname "$(readlink -f "$0")")

hostname node1
mount -t tmpfs none /run
mount --bind "$state/lib" /var/lib
mount --bind "$state/log" /var/log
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
    cat /proc/sys/$setting >"$state/sysctl/${setting##*/}"
    mount --bind "$state/sysctl/${setting##*/}" /proc/sys/$setting
done
echo 'nameserver 10.244.0.1' >"$state/resolv.conf"
mount --bind "$state/resolv.conf" /etc/resolv.conf
mount --make-rshared /

# There is no kube-proxy, so the API server listens on the address of its service.
ip link set lo up
ip addr add 10.96.0.1/32 dev lo
ip link add cni0 address 02:00:00:00:00:01 type bridge
ip addr add 10.244.0.1/24 dev cni0
ip link set cni0 up

cd "$state"
openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=test -days 2 \
    -addext subjectAltName=IP:10.96.0.1 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
export KUBECONFIG=$state/kubeconfig
kubectl config set-cluster lab --server https://10.96.0.1 --certificate-authority cert.pem --embed-certs
kubectl config set-credentials admin --token "$token"
kubectl config set-context lab --cluster lab --user admin
kubectl config use-context lab

etcd --data-dir etcd --unsafe-no-fsync --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
    --listen-peer-urls http://127.0.0.1:2380 >etcd.log 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 10.96.0.1 --secure-port 443 --advertise-address 10.244.0.1 \
    --cert-dir "$state" --tls-cert-file cert.pem --tls-private-key-file key.pem --token-auth-file tokens.csv \
    --authorization-mode RBAC --service-account-key-file cert.pem --service-account-signing-key-file key.pem \
    --service-account-issuer https://10.96.0.1 --service-cluster-ip-range 10.96.0.0/24 \
    --kubelet-preferred-address-types InternalIP >apiserver.log 2>&1 &

cat >cni/10-pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "ipam": {"type": "host-local",
 "ranges": [[{"subnet": "10.244.0.0/24", "gateway": "10.244.0.1"}]], "routes": [{"dst": "10.96.0.1/32", "gw": "10.244.0.1"}]}}]}
END
cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.zfs",
    "io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.devmapper"]
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/pause:1"
  restrict_oom_score_adj = true   # Asks for no more than the caller has.
  disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
  bin_dir = "${CNI_PATH:-/usr/lib/cni}"
  conf_dir = "$state/cni"
END
containerd --config containerd.toml >containerd.log 2>&1 &

for _ in $(seq 180); do
    if kubectl get --raw /readyz >/dev/null 2>&1; then break; fi
    sleep 1
done
kube-controller-manager --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false --service-account-private-key-file key.pem \
    --root-ca-file cert.pem --flex-volume-plugin-dir "$state/flex" >controller.log 2>&1 &
kube-scheduler --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false >scheduler.log 2>&1 &
for image in "$@"; do ctr -n k8s.io images import "$image"; done

cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: 10.244.0.1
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
volumePluginDir: $state/flex
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
END
kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip 10.244.0.1 --node-labels topology.kubernetes.io/zone=zone-a \
    >kubelet.log 2>&1 &
python3 "$here/name_server.py" "$token" cert.pem >names.log 2>&1 &
touch up
sleep 10800 &
wait $!
