# Runs in the guest: a Kubernetes node with the kernel's NBD driver.
start_node() { # NAME ADDRESS
    touch /etc/hosts && mount -t cgroup2 cgroup2 /sys/fs/cgroup && modprobe overlay || return
    mkdir -p /tmp/node/lib/containerd && mount /dev/vdc /tmp/node/lib/containerd && mv kubeconfig /tmp/node || return
    REAL_DEVICES=1 unshare --mount --pid --uts --ipc --mount-proc --kill-child \
        ./node.sh "$1" "$2" /tmp/node "$PWD" >node.log 2>&1 &
    until grep -qx ready node.log; do
        kill -0 $! || { explain; return 1; }
        sleep 1
    done
}

kill_data_path() {
    local file
    file=$(grep -lzx 'csi-datapat[h]' /proc/[0-9]*/cmdline 2>/dev/null)
    kill -9 "$(basename "$(dirname "$file")")"
}

# udev probes a device after its last flush, and those reads fail if the device is unmapped first.
kernel_log() { dmesg | sed '/NBD_DISCONNECT/,/capacity change from 0/{/async page read/d}'; }

nothing_failed_or_mapped() { ! kernel_log | grep -E 'EXT4-fs (error|warning)|Buffer I/O error|Aborting journal' && ! grep -v '^0$' /sys/block/nbd*/size; }

explain() { tail -n 40 node.log /tmp/node/log/*.log /tmp/node/log/pods/*/*/*.log; dmesg | tail -n 30; }

. ./shell.sh
