# Runs in the guest: a host whose disks are encrypted. vdc and vdd are its disks, vde is the safe
# for exported keys, and vdf is hot-plugged. Every boot has a new system disk.
. ./systemd.sh

p() { on "pstorage -c pcs1 --timeout 1m $*"; } # a reload of systemd can stall the emulated host
# Before boot, because systemd gets a mount namespace of its own.
open_safe() { { blkid -p /dev/vde || mkfs.ext4 -q /dev/vde; } && mkdir -p /safe && mount -o sync /dev/vde /safe; }
mount_point() { awk '{ print $3 }' /etc/pstorage/disks.list; }
serves() { p list-services -C | grep "$1 *active *running"; }
reports_plain() { p stat | grep 'without encryption: metadata server 1'; }
is_healthy() { p --json stat | grep '"health": *"healthy"' && ! reports_plain; }

# A running cluster gets its first encrypted disk, and its metadata moves there.
convert() {
    p make-mds -I -a 127.0.0.1 -r /var/mds && on 'systemctl start pstorage-mdsd' && p set-attr / replicas=1 &&
        p disk-key create --export /safe/1.key && p require-encryption on && ! p make-cs -r /var/cs &&
        p disk add /dev/vdc && soon reports_plain && p disk add "$(mount_point)/mds" --metadata && soon is_healthy && p disk list
}

fill() {
    yes MARKED-CONTENT | head -c 4M > data && p create MARKED-NAME -s 4M && on 'systemctl start pstorage-targetd' &&
        with_volume MARKED-NAME 'dd if=data of=/dev/nbd0 bs=1M conv=fsync' && on 'systemctl stop pstorage-targetd'
}

# As at boot, but without the key at first.
start_without_key() {
    local key=/etc/pstorage/clusters/pcs1/disk.key
    on "systemctl stop pstorage-csd pstorage-mdsd; umount $(mount_point)" && cryptsetup close /dev/mapper/pstorage-* && mv $key /root/key &&
        on 'systemctl start pstorage-mdsd pstorage-csd || true' && grep '/dev/vdc is locked' /var/log/units &&
        mv /root/key $key && soon serves 1025
}

replace() {
    p disk replace 1025 /dev/vdd -y && soon is_healthy && ! cryptsetup luksDump /dev/vdc1 | grep ': luks2' && [ -z "$(ls /sys/block/vdc/vdc1/holders)" ]
}

# Leaves a rotation between its two changes of the key slots.
begin_rotation() {
    printf '#!/bin/sh\n[ $1 != luksRemoveKey ] || { touch /safe/halfway; exec sleep 1000; }\nexec /usr/sbin/cryptsetup "$@"\n' > /usr/local/bin/cryptsetup
    chmod +x /usr/local/bin/cryptsetup
    p disk-key rotate --export /safe/2.key > rotation.log 2>&1 &
    soon test -e /safe/halfway
}

recover() {
    p disk-key import /safe/2.key && p unlock --take-over /dev/vdd && p disk-key rotate && p disk-key prune && p disk-key status &&
        echo 127.0.0.1 > /etc/pstorage/clusters/pcs1/bs.list && echo "mds 1 $(mount_point)/mds" > /etc/pstorage/clusters/pcs1/services.list &&
        on 'systemctl start pstorage-mdsd' && p disk add /dev/vdd && serves 1026
}

compare() {
    yes MARKED-CONTENT | head -c 4M > data && on 'systemctl start pstorage-targetd' &&
        with_volume MARKED-NAME 'dd if=/dev/nbd0 bs=1M iflag=direct | cmp - data'
}

# Hotplugd encrypts an empty disk and unlocks it when it returns. It leaves the erased disk alone.
hotplug() {
    local slot
    slot=$(realpath /sys/block/vdf/device/..)
    printf 'ENABLE_HOTPLUG=yes\nHOTPLUG_CLUSTER=pcs1\n' > /etc/pstorage/hotplug.config
    on 'systemctl start pstorage-hotplugd' && soon serves 1027 && cryptsetup isLuks /dev/vdf1 &&
        grep 'ignoring the disk.*/dev/vdc.*crypto_LUKS' /var/log/units &&
        echo 1 > "$slot/remove" && soon grep 'disk released' /var/log/units && echo 1 > /sys/bus/pci/rescan && soon serves 1027
}

refuses() { # TEXT ARGUMENT...
    local code=0
    p "${@:2}" > said 2>&1 || code=$?
    cat said && [ $code != 0 ] && grep -q -e "$1" said
}
is_unused() { p disk list --unused | grep "^$1 .* $2 "; }

# The new system has neither the key nor a cluster to ask.
keeps_locked() { is_unused /dev/vdd pstorage && refuses 'it is locked' prepare-drive --force /dev/vdd; }

# The kernel can enlarge a loop device, unlike the guest's own disks.
new_loop() { truncate -s 1G "/var/$1" && losetup --find --show --partscan "/var/$1"; }
grows() { # NAME DEVICE MOUNT-POINT
    truncate -s 2G "/var/$1" && losetup --set-capacity "$2" && p disk grow -y "$2" && [ "$(on "findmnt -bno SIZE $3")" -gt 1500000000 ]
}

grow_plain() { local device; device=$(new_loop plain) && p prepare-drive -y --mount /plain "$device" && grows plain "$device" /plain; }

grow_encrypted() {
    loop=$(new_loop encrypted) && p disk add "$loop" && loop_mount=$(mount_point | tail -n 1) && grows encrypted "$loop" "$loop_mount" && serves 1028
}

# The server is found inside the encryption, and without the key by the name of its mount point.
keeps_detached() {
    local key=/etc/pstorage/clusters/pcs1/disk.key
    p disk detach --force 1028 && is_unused "$loop" pstorage && refuses 'chunk server 1028' disk add --erase -y "$loop" &&
        p require-encryption off && mv $key /root/key && refuses 'chunk server 1028' disk add --erase -y "$loop" &&
        mv /root/key $key && p disk add "$loop" && serves 1028
}

# As at the boot of a host whose disk has been mounted under another host ID since.
checks_owner() {
    local id=/var/lib/pstorage/host.id name
    name=$(on "systemd-escape --path $loop_mount")
    on "systemctl stop 'pstorage-csd@$name*' 'pstorage-disk@$name'; ! mountpoint $loop_mount || umount $loop_mount" &&
        mv $id /root/id && echo 0123456789abcdef > $id && refuses 'has mounted it last' unlock "$loop_mount" &&
        [ -z "$(ls /sys/block/"${loop#/dev/}"/*p1/holders)" ] && mv /root/id $id && p unlock "$loop_mount" && on "mountpoint $loop_mount"
}

# The only host of a cluster cannot be removed, so the cluster is given up.
clean() {
    refuses 'still' host clean -y && on 'systemctl stop pstorage-mdsd' && refuses --abandon --timeout 5s host clean -y &&
        p --timeout 5s host clean -y "$(grep -o -e '--abandon [0-9a-f-]*' said | tr ' ' =)" && is_unused "$loop" empty &&
        ! cryptsetup luksDump "${loop}p1" | grep ': luks2' && ! ls /dev/mapper/pstorage-*
}

. ./shell.sh
