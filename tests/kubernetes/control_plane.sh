#!/bin/bash
# usage: control_plane.sh FOLDER IMAGE.tar...
# A Kubernetes in namespaces of its own (network, mounts, processes, cgroups). It has no route to the outside, changes no setting
# of the machine, and ends after three hours or when this process is killed. As root, with cgroup v1. lab.py drives it.
# Tests drain node1 to node3 and cut their power. Meanwhile the other tests run on node4.
set -eu
here=$(dirname "$(readlink -f "$0")")
# shellcheck source=/dev/null
. "$here/isolation.sh"
state=$1
if [ $$ != 1 ]; then
    # The cgroups of pods nest below the caller's own, so its limits hold for them.
    while IFS=: read -r _ name path; do
        name=${name#name=}
        group=/sys/fs/cgroup/${name:-unified}${path%/}/dunlin-kubernetes-$$
        echo "$group" >>"$state/cgroups"
        join_cgroup "$group"
        # By default all four machines together would get as much CPU time as one other process.
        [ "$name" != cpu ] || echo 4096 >"$group/cpu.shares"
    done <<<"$(cat /proc/self/cgroup)"
    exec unshare --net --mount --pid --uts --ipc --cgroup --fork --kill-child --mount-proc "$0" "$@"
fi
shift

become_host control "$state"
mkdir images plugins volumes
ln -s "$@" images
ln -s "${CNI_PATH:-/usr/lib/cni}"/* "$here/mesh.py" plugins
echo 'nameserver 10.244.0.1' >resolv.conf
mount --bind resolv.conf /etc/resolv.conf

# Only this host has a kube-proxy, for clients and followers. Other pods use the headless service, and reach the API server directly.
ip addr add 10.96.0.1/32 dev lo
ip link add br0 address 02:00:00:00:00:01 type bridge
ip addr add 10.244.0.1/24 dev br0
ip link set br0 up
ip route add 10.96.0.0/24 dev br0
# A client outside Kubernetes reaches only the node ports at 192.168.77.1, the load balancers and the name server.
ip netns add outside
ip link add outside type veth peer name eth0 netns outside
ip addr add 192.168.77.1/30 dev outside
ip link set outside up
ip -n outside addr add 192.168.77.2/30 dev eth0
ip -n outside link set eth0 up
for target in 192.168.78.0/24 10.244.0.1; do ip -n outside route add $target via 192.168.77.1; done

openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=test -days 2 \
    -addext subjectAltName=IP:10.96.0.1 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
export KUBECONFIG=$state/kubeconfig
kubectl config set-cluster lab --server https://10.96.0.1 --certificate-authority cert.pem --embed-certs
kubectl config set-credentials admin --token "$token"
kubectl config set-context lab --cluster lab --user admin
kubectl config use-context lab

cat >admission.yaml <<END
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins: [{name: PodNodeSelector, path: selector.yaml}]
END
echo 'podNodeSelectorPluginConfig: {clusterDefaultNodeSelector: machines=single}' >selector.yaml
etcd --data-dir etcd --unsafe-no-fsync --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
    --listen-peer-urls http://127.0.0.1:2380 --heartbeat-interval 500 --election-timeout 5000 >etcd.log 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 0.0.0.0 --secure-port 443 --advertise-address 10.244.0.1 \
    --cert-dir "$state" --tls-cert-file cert.pem --tls-private-key-file key.pem --token-auth-file tokens.csv \
    --authorization-mode RBAC --service-account-key-file cert.pem --service-account-signing-key-file key.pem \
    --service-account-issuer https://10.96.0.1 --service-cluster-ip-range 10.96.0.0/24 \
    --enable-admission-plugins PodNodeSelector --admission-control-config-file admission.yaml --service-node-port-range 20000-22000 \
    --enable-priority-and-fairness=false --kubelet-preferred-address-types InternalIP >apiserver.log 2>&1 &
for number in 1 2 3 4; do "$here/machine.sh" on "$state" $number; done

for _ in $(seq 180); do
    if kubectl get --raw /readyz >/dev/null 2>&1; then break; fi
    sleep 1
done
kube-controller-manager --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false --service-account-private-key-file key.pem \
    --root-ca-file cert.pem --flex-volume-plugin-dir "$state/flex" --kube-api-qps 200 --node-monitor-grace-period 30s \
    >controller.log 2>&1 &
kube-scheduler --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false >scheduler.log 2>&1 &
for _ in $(seq 180); do
    if kubectl get node node4 >/dev/null 2>&1; then break; fi
    sleep 1
done
# The zeros keep kube-proxy from changing the machine's settings of connection tracking.
cat >proxy.yaml <<END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
hostnameOverride: node4
clientConnection: {kubeconfig: $KUBECONFIG}
nftables: {masqueradeAll: true}
nodePortAddresses: [192.168.77.1/32]
oomScoreAdj: $(cat /proc/self/oom_score_adj)
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
END
kube-proxy --config proxy.yaml >proxy.log 2>&1 &
python3 "$here/name_server.py" "$token" cert.pem >names.log 2>&1 &
touch up
sleep 10800 &
wait $!
