# Runs in the guest: a host whose disks are encrypted. vdc and vdd are its disks, vde is the safe
# for exported keys, and vdf is hot-plugged. Every boot has a new system disk.
. ./systemd.sh

p() { on "pstorage -c pcs1 $*"; }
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
    p disk-key import /safe/2.key && p unlock /dev/vdd && p disk-key rotate && p disk-key prune && p disk-key status &&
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

. ./shell.sh
