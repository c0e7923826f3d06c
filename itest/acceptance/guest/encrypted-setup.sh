# Runs in the guest: three hosts that init and join encrypt. The first has systemd and the disk vdc.
# The second has vdd. It shares the system disk vde with a witness. Emulation is slow, so few
# daemons run at a time.
. ./systemd.sh

p() { on "pstorage --timeout 1m $*"; } # a reload of systemd can stall the emulated host
at() { PSTORAGE_ROOT=/other/$1 /usr/local/bin/pstorage --timeout 1m "${@:2}"; }
is_healthy() { p stat --check; }

# Before boot, because systemd gets a mount namespace of its own.
prepare() {
    local name
    mkfs.ext4 -q /dev/vde && mkdir /other && mount /dev/vde /other || return
    for name in second witness; do
        mkdir -p /other/$name/etc/pstorage && echo $name | tee /other/$name/etc/{hostname,pstorage/host_id} || return
    done
}

# The metadata is on the data disk at first, because a virtual disk counts as an SSD.
init() { p init pcs1 -a 127.0.0.1 --disk /dev/vdc --encrypt --disk-key /root/1.key && p disk add --metadata; }

fill() {
    yes MARKED-CONTENT | head -c 4M > data && p set-attr / replicas=1 && p create MARKED-NAME -s 4M &&
        with_volume MARKED-NAME 'dd if=data of=/dev/nbd0 bs=1M conv=fsync' && p disk-key rotate --export /root/2.key && p disk-key prune
}

# The first host loses all processes, mounts and open devices, and starts what is enabled. A server
# fails at first if unlocking is slow, and systemd restarts it.
reboot() {
    local first uuid
    read -r first < "/proc/$systemd/task/$systemd/children"
    kill -KILL "$first"
    wait "$systemd"
    for uuid in $(awk '{ print $2 }' /etc/pstorage/disks.list); do soon cryptsetup close "pstorage-$uuid" || return; done
    rm -rf /run/systemd /run/pstorage && start_systemd &&
        on 'cd /etc/systemd/system/multi-user.target.wants; systemctl start pstorage-* || true' && soon is_healthy &&
        with_volume MARKED-NAME 'dd if=/dev/nbd0 bs=1M iflag=direct | cmp - data'
}

token() { p make-token --host "$@" | awk '$2 == "join" { print $3 }'; }

join() { on 'systemctl stop pstorage-targetd' && at second join "$(token --roles chunks,admin)" -a 127.0.0.2 --disk /dev/vdd && p disk list; }

witness() { at witness join "$(token)" -a 127.0.0.3 --witness; }

names_locked_disk() { p --json stat | grep 'cannot be mounted: /dev/vdd is locked'; }

lock_second() {
    local dir key=/other/second/etc/pstorage/clusters/pcs1/disk.key
    dir=$(awk '{ print $3 }' /other/second/etc/pstorage/disks.list)
    kill "$(< "$dir/cs/daemon.lock")" && soon umount "$dir" && soon on "! mountpoint $dir || umount $dir" && mv $key /root/key || return
    at second unlock --wait "$dir" > unlock.log 2>&1 &
    soon names_locked_disk && p stat && mv /root/key $key && wait $! && mountpoint "$dir"
}

# The host searches the data disks.
search() {
    local containers=(/pstorage/pcs1-metadata.luks /other/witness/pstorage/pcs1-metadata.luks)
    sync && ls "${containers[@]}" || return
    grep -l --null-data MARKED- "${containers[@]}"
    (($? == 1)) || return # 2: a container could not be read
    # Running daemons delete files during the search.
    ! LC_ALL=C grep -rl --null-data MARKED- {,/other/*}/{var/lib,etc}/pstorage 2>&1 | grep -v ': No such file or directory$'
}

. ./shell.sh
