# Runs in the guest: a host with systemd, udev and a cluster of its own. Its disks are removed from the PCI bus, and found again.
. ./systemd.sh

# The second disk is a member of a mapped device. Nothing confines the daemon: it also meets that disk, and those of the system.
prepare() {
    dmsetup create held --table "0 2048 linear /dev/vdd 0" && slot=$(realpath /sys/block/vdc/device/..) &&
        on 'echo secret > /root/password
            pstorage -c pcs1 make-mds -I -a 127.0.0.1 -r /var/mds --password-file /root/password
            systemctl start pstorage-mdsd pstorage-hotplugd
            pstorage -c pcs1 set-attr / replicas=1' &&
        ! blkid -p /dev/vdc && echo 1 > "$slot/remove" &&
        on 'printf "ENABLE_HOTPLUG=yes\nHOTPLUG_CLUSTER=pcs1\n" > /etc/pstorage/hotplug.config; systemctl restart pstorage-hotplugd'
}

serves() { on 'pstorage -c pcs1 list-services -C | grep "1025 *active *running"'; }
# Asking the cluster every second would take the emulated processor from the work that is timed.
started() { grep -qas 'cs[d].-r' /proc/[0-9]*/cmdline; }
plug() { echo 1 > /sys/bus/pci/rescan && soon started && soon serves; }

released() { on '[ -z "$(ls /pstorage/hotplug)$(systemctl list-units --no-legend --state=active,activating "pstorage-csd@*")" ]'; }
pull() { echo 1 > "$slot/remove" && soon released; }

fill() {
    head -c 8M /dev/urandom > data && on 'pstorage -c pcs1 create v -s 8M; systemctl start pstorage-targetd' &&
        with_volume v 'dd if=data of=/dev/nbd0 bs=1M conv=fsync'
}
compare() { with_volume v 'dd if=/dev/nbd0 bs=1M iflag=direct | cmp - data'; }

outlasts_daemon() {
    on 'before=$(pstorage -c pcs1 list-services); systemctl restart pstorage-hotplugd; sleep 10; [ "$before" = "$(pstorage -c pcs1 list-services)" ]'
}

others_untouched() {
    cmp -n 16M /dev/vdd /dev/zero && grep 'ignoring the disk.*member of /dev/mapper/held' /var/log/units && grep 'ignoring the disk.*is mounted at /' /var/log/units
}

. ./shell.sh
