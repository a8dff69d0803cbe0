# The first process of a node, in namespaces of its own. When it is killed, the kernel ends all others and their mounts.
# Arguments: the node's folder, name and number, the network namespace of the story, the kubelet, kube-proxy,
# and the archives of the node's images.
set -eu
folder=$1 name=$2 number=$3 outside=$4 kubelet=$5 proxy=$6
shift 6

hostname "$name"
ip link set lo up
ip link add eth0 type veth peer name "node$number" netns "$outside"
ip -n "$outside" address add "10.99.$number.1/24" dev "node$number"
ip -n "$outside" link set "node$number" up
ip -n "$outside" route add "10.244.$number.0/24" via "10.99.$number.2"
ip address add "10.99.$number.2/24" dev eth0
ip link set eth0 up
ip route add default via "10.99.$number.1"
echo 1 >/proc/sys/net/ipv4/ip_forward

# The usual paths are the node's own, so the charts need no value for this machine.
mkdir -p "$folder/disk/lib" "$folder/disk/log"
mount --bind "$folder/disk/lib" /var/lib
mount --bind "$folder/disk/log" /var/log
mount -t tmpfs tmpfs /run
mount --make-rshared /

# keep PROGRAM ARGUMENT...: starts it again whenever it ends, as an init system does.
keep() {
  while :; do
    "$@" >>"/var/log/${1##*/}.log" 2>&1 || sleep 1
  done
}
keep containerd --config "$folder/containerd.toml" &
# The kubelet starts last, so a ready node has its images.
until ctr version >/dev/null 2>&1; do sleep 0.2; done
for archive; do
  ctr -n k8s.io images import "$archive"
done
# The images of hub and agent also get the tag `next`, to which a story can upgrade.
for image in $(ctr -n k8s.io images list -q | grep '/library/codeco-.*:bed$'); do
  ctr -n k8s.io images tag --force "$image" "${image%:*}:next"
done
keep "$kubelet" --config "$folder/kubelet.json" --kubeconfig "$folder/kubeconfig" --node-ip "10.99.$number.2" &
# Without the zeros, kube-proxy would set limits that hold for the whole machine.
keep "$proxy" --kubeconfig "$folder/kubeconfig" --proxy-mode nftables --cluster-cidr 10.244.0.0/16 \
  --conntrack-max-per-core 0 --conntrack-min 0 --oom-score-adj 0 &
# The shell also reaps the orphans of the node while it waits.
wait
