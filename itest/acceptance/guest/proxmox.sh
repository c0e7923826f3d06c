# Runs in the guest: the Proxmox VE plugin with the kernel's NBD driver, systemd, udev and LVM. The modules of Proxmox VE are the
# stand-ins of the contract test. systemd runs in a PID namespace, because the guest's first process is a script.
set -euo pipefail
job=/tmp/job
files=$job/itest/harness/proxmox/files
packaging=$job/admin/proxmox/packaging
export NODE=a PVE_SHARED=$job/shared

step() { echo "$SECONDS s: $*"; }
fail() { echo "FAILED: $*"; exit 1; }
eventually() { local n; for ((n = 0; n < 600; n++)); do ! eval "$1" || return 0; sleep 0.5; done; fail "$1"; }
call() { perl -T -I $files/standins -I $job/admin/proxmox $files/call.pl "$1" "[$2]" && echo; }
refuses() { local out; out=$(call "$2" "$3" 2>&1) && fail "$2 succeeded"; grep -q "$1" <<<"$out" || fail "$2: $out"; }
units() { systemctl list-units --plain --no-legend 'pve-pstorage-*' | cut -d' ' -f1; }
size() { blockdev --getsize64 "$1"; }

install_everything() {
    tar -xf files.tar
    mv pstorage /usr/bin/pstorage
    pstorage install-files --prefix /usr
    pstorage install-files --configure
    sed -i 's/^CLUSTER=.*/CLUSTER=local/' /etc/pstorage/daemons.env
    mkdir -p /etc/pstorage/clusters/local $PVE_SHARED
    echo 127.0.0.1:2510 >/etc/pstorage/clusters/local/bs.list
    ln -s . $PVE_SHARED/local
    echo '{"ids":{"100":{"node":"a"}}}' >$PVE_SHARED/.vmlist
    echo '{"fast":{"pstorage-cluster":"local"}}' >$PVE_SHARED/storage.json
    install -D $packaging/59-pstorage-proxmox.rules -m 644 -t /etc/udev/rules.d
    udevadm control --reload
    modprobe nbd

    # This unit activates its disk and writes to it while it stops, as a container does.
    cat >/etc/systemd/system/pve-guests.service <<EOF
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=true
ExecStop=bash $job/script stop-guest
EOF
    head -c 4096 /dev/urandom >/var/last
}

mapping() {
    step 'map, with the process in a unit of its own'
    call add_storage '"fast"'
    systemctl is-enabled pstorage-targetd
    call vdisk_alloc '"fast",100,"raw",null,32768'
    call map_volume $volid
    [ "$(size $device)" = $((32 << 20)) ]
    local before
    before=$(systemctl show --value -p MainPID "$(units)")
    grep -q pve-pstorage- "/proc/$before/cgroup"

    step 'the process and targetd are killed'
    kill -9 "$before"
    eventually "[ \$(systemctl show --value -p NRestarts $(units)) = 1 ] && systemctl -q is-active $(units)"
    kill -9 "$(systemctl show --value -p MainPID pstorage-targetd)"
    mke2fs -q -t ext4 $device
}

container() {
    step 'resize and snapshot a mounted file system'
    mount $device /mnt
    head -c 4M /dev/urandom | tee /mnt/data >$job/data
    refuses 'in use' unmap_volume $volid
    call volume_resize "$volid,$((64 << 20)),0"
    [ "$(size $device)" = $((64 << 20)) ]
    resize2fs $device
    fsfreeze -f /mnt
    call volume_snapshot "$volid,\"vzdump\""
    fsfreeze -u /mnt
    rm /mnt/data
    call map_volume "$volid,\"vzdump\""
    mount -o ro,noload $device@vzdump /srv
    cmp /srv/data $job/data
    umount /srv /mnt

    step 'roll back, but not while a process has the device open'
    exec 3<$device
    refuses 'in use' volume_snapshot_rollback "$volid,\"vzdump\""
    exec 3<&-
    call volume_snapshot_rollback "$volid,\"vzdump\""
    [ -z "$(units)" ]
    call map_volume $volid
    mount $device /mnt
    cmp /mnt/data $job/data
    umount /mnt
}

fencing() {
    step 'a fenced device fails its requests, and the host is not attached again while it is open'
    exec 3<>$device
    pstorage -c local detach --force fast/vm-100-disk-0
    ! timeout -s KILL 60 dd if=/dev/zero bs=4k count=1 conv=fsync >&3 2>$job/dd.log || fail 'a fenced device was written'
    grep -q 'error\|No space' $job/dd.log || fail 'the write to a fenced device still waits'
    refuses 'in use' map_volume $volid
    exec 3>&-
    eventually '[ -z "$(units)" ]'
    call map_volume $volid
    e2fsck -fn $device

    step 'a device does not reconnect to a new volume of the same name'
    call vdisk_alloc '"fast",100,"raw","vm-100-old",1024'
    call map_volume '"fast:vm-100-old"'
    local frozen=("$(systemctl show --value -p MainPID pstorage-targetd)" "$(systemctl show --value -p MainPID "$(units | grep old)")")
    kill -STOP "${frozen[@]}"
    pstorage -c local rm --force fast/vm-100-old
    pstorage -c local create fast/vm-100-old -s 1M
    kill -9 "${frozen[0]}"
    eventually 'pstorage nbd list-exports >/dev/null 2>&1'
    kill -CONT "${frozen[1]}"
    eventually '! units | grep -q old'
    [ ! -e /dev/pstorage/fast/vm-100-old ]

    step 'an idle device ends when its volume is deleted'
    call map_volume '"fast:vm-100-old"'
    pstorage -c local detach --force fast/vm-100-old
    pstorage -c local rm --yes fast/vm-100-old
    eventually '! units | grep -q old'
}

hidden_from_lvm() {
    step 'LVM and udev ignore the disk'
    pvcreate -ff -y "$(realpath $device)"
    pvs | grep /dev/nbd
    cp /etc/lvm/lvm.conf $job/lvm.conf
    printf 'devices {\n\tglobal_filter=["r|/dev/zd.*|","r|/dev/rbd.*|"]\n}\n' | cat $job/lvm.conf - >$job/proxmox.conf
    for original in $job/lvm.conf $job/proxmox.conf; do
        cp $original /etc/lvm/lvm.conf
        $packaging/lvm-filter add
        $packaging/lvm-filter add
        [ -z "$(pvs 2>&1)" ] || fail 'LVM sees the disk'
    done
    $packaging/lvm-filter remove
    cmp /etc/lvm/lvm.conf $job/proxmox.conf
    $packaging/lvm-filter add # or LVM scans the devices at shutdown, after their front end has stopped
    ! udevadm test "/sys/block/$(basename "$(realpath $device)")" 2>&1 | grep ID_FS_TYPE=LVM2_member || fail 'udev probes the disk'
}

streams() {
    step 'import, export and delete'
    { printf '\0\0\x40\0\0\0\0\0'; cat $job/data; } >$job/stream
    call volume_import "{\"file\":\"$job/stream\",\"mode\":\"<\"},\"fast:vm-100-disk-1\",\"raw+size\""
    call volume_export "{\"file\":\"$job/exported\",\"mode\":\">\"},\"fast:vm-100-disk-1\",\"raw+size\""
    cmp $job/stream $job/exported
    call vdisk_free $volid
    [[ -z $(units) && ! -e $device ]]
}

if [ "${1:-}" = stop-guest ]; then
    sleep 3
    call map_volume '"fast:vm-100-disk-1"'
    exec dd if=/var/last of=/dev/pstorage/fast/vm-100-disk-1 conv=fsync,nocreat
fi

if [ "${1:-}" = inside ]; then
    trap 'tail -n 20 /run/pstorage/proxmox/*.log; journalctl -n 30 --no-pager' ERR
    set -E
    volid='"fast:vm-100-disk-0"' device=/dev/pstorage/fast/vm-100-disk-0
    mapping
    container
    fencing
    hidden_from_lvm
    streams
    step 'a guest writes during the shutdown'
    systemctl start pve-guests
    call map_volume '"fast:vm-100-disk-1"'
    exit
fi

install_everything
pstorage up --data /tmp/data --nbd 127.0.0.1:10810 --iscsi '' --chunk-size 4M >ways 2>up.log &
eventually "grep -qx ready ways || ! kill -0 $!"
grep -qx ready ways || fail "$(cat up.log)"
for unit in systemd-udevd.service systemd-udevd-{control,kernel}.socket systemd-udev-trigger.service systemd-tmpfiles-setup.service tmp.mount; do
    ln -s /dev/null /etc/systemd/system/$unit
done
mount -t cgroup2 cgroup2 /sys/fs/cgroup
container=other unshare --pid --fork --mount-proc /lib/systemd/systemd --unit=basic.target >/dev/null &
keeper=$!
eventually "[ -n \"\$(cat /proc/$keeper/task/$keeper/children)\" ]"
enter=(nsenter --pid --mount --target "$(tr -d ' ' </proc/$keeper/task/$keeper/children)")
eventually '"${enter[@]}" systemctl -q is-active basic.target 2>/dev/null'
"${enter[@]}" bash $job/script inside
"${enter[@]}" systemctl --no-block exit || true # it can be killed before it returns
eventually "! kill -0 $keeper 2>/dev/null"
pstorage -c local snapshot create fast/vm-100-disk-1@last
pstorage nbd map --server 127.0.0.1:10810 fast/vm-100-disk-1@last
cmp -n 4096 /var/last /dev/pstorage/fast/vm-100-disk-1@last
step passed
