#!/bin/bash
# node.sh NAME ADDRESS DIR PROGRAMS [IMAGES] - runs containerd and a kubelet as the first process of new
# mount, PID, UTS and IPC namespaces, in a network namespace of the caller's.
# DIR has the node's configuration and receives its files.
# The line "restart" in DIR/orders restarts the kubelet, and any other ends the node.
#
# A kubelet changes sysctls and cgroups, which no namespace confines. Here they are read-only, as is
# everything else outside DIR.
set -euo pipefail
name=$1 address=$2 dir=$3 programs=$4 images=${5:-}
[ $$ = 1 ] || { echo "node.sh must be the first process of a PID namespace" >&2; exit 1; }
export PATH=$programs:/usr/sbin:/usr/bin:/sbin:/bin TMPDIR=/var/lib/tmp

private_files() {
    hostname "$name"
    mount --rbind "$dir" "$dir"
    mkdir -p "$dir"/{lib/tmp,log,cni,modules/{upper/modules,work}}
    mount -t tmpfs -o mode=755 tmpfs /run
    mount --rbind "$dir/lib" /var/lib
    mount --bind "$dir/log" /var/log
    [ -d /usr/lib/modules ] || mount -t overlay -o "lowerdir=$dir/modules/upper:/usr/lib" overlay /usr/lib
}

# The node sees none of the machine's disks, and its links in /dev are its own.
private_devices() {
    local n
    mkdir /run/dev
    mount -t tmpfs -o mode=755 tmpfs /run/dev
    cp -a /dev/{null,zero,full,random,urandom,tty,fuse,loop-control} /run/dev
    for ((n = 0; n < 128; n++)); do mknod /run/dev/loop$n b 7 $n; done
    mkdir /run/dev/{pts,shm,mqueue}
    mount -t devpts -o newinstance,ptmxmode=666 devpts /run/dev/pts
    ln -s pts/ptmx /run/dev/ptmx
    ln -s /proc/self/fd /run/dev/fd
    mkfifo /run/dev/kmsg
    mount --move /run/dev /dev
    exec 9<>/dev/kmsg
}

protect_machine() {
    local setting point
    mount --bind -o ro /proc/sys /proc/sys
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        point=$(mktemp -p /run)
        echo "${setting#*=}" >"$point"
        mount --bind -o ro "$point" "/proc/sys/${setting%=*}"
    done
    for point in $(findmnt -Rrno TARGET /sys) /; do mount -o remount,bind,ro "$point"; done
}

configure() {
    cat >"$dir/cni/pods.conf" <<END
{"cniVersion": "0.4.0", "name": "pods", "type": "ptp",
 "ipam": {"type": "host-local", "subnet": "10.78.${address##*.}.0/24", "routes": [{"dst": "10.77.0.0/24"}]}}
END
    # With --rootless, runc tolerates read-only cgroups.
    printf '#!/bin/sh\nexec %s/runc --rootless=true "$@"\n' "$programs" >"$dir/runc"
    chmod +x "$dir/runc"
    cat >"$dir/containerd.toml" <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.btrfs",
  "io.containerd.snapshotter.v1.devmapper", "io.containerd.snapshotter.v1.zfs"]
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "trial.invalid/images:pause"
  disable_cgroup = true
  disable_apparmor = true
  restrict_oom_score_adj = true
  cni.bin_dir = "$programs"
  cni.conf_dir = "$dir/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"
  options.BinaryName = "$dir/runc"
END
    cat >"$dir/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $address
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupsPerQOS: false
enforceNodeAllocatable: []
protectKernelDefaults: true
failSwapOn: false
oomScoreAdj: 0
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
resolvConf: ""
syncFrequency: 5s
nodeLeaseDurationSeconds: 20
runtimeRequestTimeout: 10m
volumePluginDir: /var/lib/kubelet/volume-plugins
END
}

# Loop devices belong to the machine, and outlive the node. One that is in use is freed when it is
# closed. The data path records its devices, and the kubelet has one for each raw block volume.
release_loop_devices() {
    local file device
    for file in $(find /run/pstorage-csi -name '*.json' 2>/dev/null); do
        device=$(jq -r .path "$file")
        [ "$(stat -c %i "/sys/block/${device#/dev/}/loop")" != "$(jq -r .instance "$file")" ] || losetup -d "$device"
    done
    for file in /var/lib/kubelet/plugins/kubernetes.io/csi/volumeDevices/*/dev/*; do
        losetup -nO NAME -j "$file" | xargs -r losetup -d
    done
}

private_files
[ -n "${REAL_DEVICES:-}" ] || private_devices
echo 1 >/proc/sys/net/ipv4/ip_forward
protect_machine
mount --make-rshared /
configure

containerd --config "$dir/containerd.toml" >/var/log/containerd.log 2>&1 &
until ctr version >/dev/null 2>&1; do kill -0 $!; sleep 0.2; done
echo ready # The import can take minutes, so the caller waits for the node to register.
[ -z "$images" ] || ctr -n k8s.io images import --base-name trial.invalid/images "$images" >&2
mkfifo "$dir/orders"
exec 8<>"$dir/orders"
while true; do
    kubelet --config "$dir/kubelet.yaml" --kubeconfig "$dir/kubeconfig" --node-ip "$address" -v 2 >>/var/log/kubelet.log 2>&1 &
    read -ru 8 order
    [ "$order" = restart ] || break
    kill $!
    wait $! || true
done
release_loop_devices || true
