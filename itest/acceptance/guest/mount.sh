# Runs in the guest: the cluster mounted by /etc/fstab, and a file system in one of its files while memory is short.
attach() { # ADDRESS of the metadata server
    modprobe -a fuse loop && mkdir -p /etc/pstorage/clusters/test /pstorage/test && echo "$1" > /etc/pstorage/clusters/test/bs.list &&
        ln -s "$PWD/pstorage" /sbin/mount.fuse.pstorage || return
    for source in test pstorage://test; do
        [ $source = test ] || umount /pstorage/test || return
        echo "$source /pstorage/test fuse.pstorage rw,nosuid,nodev,_netdev 0 0" > /etc/fstab
        mount -a && mount -a && [ "$(grep -c fuse.pstorage /proc/mounts)" = 1 ] || return
    done
    process=$(cat /pstorage/test/.pstorage.info/process)
}

# Each thread of the process has PF_MEMALLOC_NOIO, and its memory is locked.
flusher() {
    local thread
    for thread in /proc/"$process"/task/*/stat; do (($(cut -d' ' -f9 "$thread") & 0x80000)) || return; done
    grep -q 'VmLck:[[:space:]]*[1-9]' /proc/"$process"/status
}

# There is no swap, so files in memory take it for good.
leave_memory() { # MB
    mkdir -p /hog && mount -t tmpfs -o size=100% none /hog &&
        fallocate -l $(($(awk '/MemAvailable/ { print $2 }' /proc/meminfo) / 1024 - $1))M /hog/file
}

data() { local n; for ((n = 0; n < $1; n++)); do head -c 1M /usr/bin/bash; done; } # MB

# To free memory, the kernel has to write these data back through the mount's process.
write_through() { # MB on|off: whether the loop device uses direct I/O
    local disk=/pstorage/test/disk-$2 device
    truncate -s 256M "$disk" && device=$(losetup --find --show --direct-io="$2" "$disk") && mke2fs -q -t ext4 "$device" && mount "$device" /mnt &&
        data "$1" > /mnt/data && umount /mnt && e2fsck -fn "$device" && mount "$device" /mnt && data "$1" | cmp - /mnt/data && umount /mnt && losetup -d "$device"
}

# Runs a command, and fails with an explanation if the loop device stands still for a minute. It starts no program, as there may be no memory for one.
watched() {
    local before now still=0 file
    "$@" &
    while kill -0 $! 2> /dev/null && ((still++ < 60)); do
        read -rt 1 <&3 # the host says nothing meanwhile
        read -r _ _ now _ _ _ written _ < /sys/block/loop0/stat
        [ "$now $written" = "$before" ] || before="$now $written" still=0
    done
    ((still > 60)) || { wait $!; return; }
    for file in /proc/meminfo /proc/"$process"/status /proc/"$process"/task/*/stack /proc/$!/stack /var/log/pstorage/test/mount-*; do
        echo "$file:"
        while IFS= read -r now; do echo "$now"; done < "$file"
    done
    return 1
}

# The most memory that the process has had, in MB.
peak() { awk '/VmHWM/ { print int($2 / 1024) }' /proc/"$process"/status; }

detach() { ! dmesg | grep -i 'out of memory' && udevadm settle && umount /pstorage/test; }

. ./shell.sh
