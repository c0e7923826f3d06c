# Runs in the guest, which is the NFS client (192.168.0.2) and has two servers: containers with systemd, each with its own network, /etc and /var.
# The files nfs-*.sh are the examples of docs/how-to/ploop.md.
job=$PWD
sed -i 's/pcs1/test/g' nfs-*.sh

soon() { local n; for ((n = 0; n < 100; n++)); do ! "$@" > /dev/null 2>&1 || return 0; sleep 3; done; "$@"; }

prepare() { # METADATA-SERVER
    tar -C / --keep-directory-symlink --no-overwrite-dir -xf installed.tar && cp nfs-*.sh /root &&
        sed -i 's/pcs1/test/' /etc/pstorage/daemons.env && mkdir -p /etc/pstorage/clusters/test && echo "$1" > /etc/pstorage/clusters/test/bs.list &&
        modprobe -a overlay nfsd nfsv3 nfsv4 fuse && mount -t cgroup2 none /sys/fs/cgroup && mkdir -p /dev/pstorage /nfsshare /nfsshare3 &&
        echo 10 > /proc/sys/fs/nfs/nlm_grace_period && # or the first lock would wait for a minute
        ip link add switch type bridge && ip address flush dev eth0 && ip link set eth0 master switch && ip link set switch up &&
        ip address add 192.168.0.2/24 dev switch
}

# The first process of a server, until it is systemd.
become() { # NAME
    local dir
    set -e
    for dir in etc var mnt; do
        mkdir -p "/hosts/$1/$dir" "/hosts/$1/work-$dir"
        [ $dir = mnt ] || mount -t overlay overlay -o "lowerdir=/$dir,upperdir=/hosts/$1/$dir,workdir=/hosts/$1/work-$dir" /$dir
    done
    mount --bind "/hosts/$1/mnt" /mnt
    for dir in /run /tmp /dev/pstorage; do mount -t tmpfs tmpfs $dir; done
    mount -t sysfs -o ro sysfs /sys # by that systemd leaves devices to the guest's udev
    mount -t cgroup2 none /sys/fs/cgroup
    mount --make-rshared /
    echo "$1" | tee /etc/hostname > /proc/sys/kernel/hostname
    tr -d - < /proc/sys/kernel/random/uuid > /etc/machine-id
    # Under emulation each program takes seconds to start: leave out what no unit of the trial needs.
    for dir in /{etc,usr/lib}/systemd/system/{sysinit,sockets,timers,local-fs}.target.wants; do [ ! -d $dir ] || mount -t tmpfs tmpfs $dir; done
    mkdir -p /run/generators /run/lock /run/rpcbind /run/systemd/system/service.d
    ln -s /usr/lib/systemd/system-generators/{systemd-fstab,rpc-pipefs,nfs-server}-generator /run/generators
    printf '[Service]\nStandardOutput=append:/var/log/units\n' > /run/systemd/system/service.d/log.conf
    exec env -i container=guest SYSTEMD_GENERATOR_PATH=/run/generators /lib/systemd/systemd --unit=basic.target --show-status=no --log-target=console
}

first_process() { pgrep -P "$(cat "$job/$1.pid")"; } # NAME

on() { # NAME COMMAND
    nsenter --target "$(first_process "$1")" --all env PATH=/usr/local/bin:/usr/sbin:/usr/bin bash -ec "$2"
}

boot() { # NAME NUMBER
    ip netns add "$1" && ip link add "$1" type veth peer name eth0 netns "$1" && ip link set "$1" master switch up &&
        ip -n "$1" address add "10.77.0.21$2/24" dev eth0 && ip -n "$1" address add "192.168.0.$2/24" dev eth0 &&
        ip -n "$1" link set eth0 up && ip -n "$1" link set lo up && mkdir "/sys/fs/cgroup/$1" || return
    (
        cd / && echo $BASHPID > "$job/$1.pid" && echo $BASHPID > "/sys/fs/cgroup/$1/cgroup.procs"
        exec nsenter --net="/run/netns/$1" unshare --pid --fork --mount-proc --uts --ipc --cgroup bash -c "$(declare -f become); become $1"
    ) > "$1.log" 2>&1 &
    soon on "$1" 'systemctl is-active basic.target'
}

# The steps of the guide, as it has them. It assumes a mounted cluster and a running server.
guide() {
    on one 'mkdir /pstorage; pstorage-mount -c test /pstorage
        modprobe ploop pfmt_ploop1 pio_kaio
        mkdir /pstorage/ploop0
        ploop init -s 1g -t ext4 /pstorage/ploop0/img0
        mkdir /mnt/ploop0
        ploop mount -m /mnt/ploop0 /pstorage/ploop0/DiskDescriptor.xml
        cat >> /etc/fstab <<EOF
/pstorage/ploop0/DiskDescriptor.xml        /mnt/ploop0     ploop           defaults 0 0
EOF
        systemctl start nfs-server
        exportfs 192.168.0.2:/mnt/ploop0
        head -c 5M /dev/urandom | tee /root/expected > /mnt/ploop0/data' &&
        mount 192.168.0.1:/mnt/ploop0 /nfsshare && cmp /nfsshare/data /root/expected && umount /nfsshare
}

# The line of fstab mounts the disk again, by mount and by systemd.
fstab() {
    on one 'exportfs -ua; systemctl stop nfs-server nfsdcld; umount /mnt/ploop0
        systemctl daemon-reload
        mount /mnt/ploop0; cmp /mnt/ploop0/data /root/expected; umount /mnt/ploop0
        systemctl start mnt-ploop0.mount; cmp /mnt/ploop0/data /root/expected; systemctl stop mnt-ploop0.mount
        ploop check -r /pstorage/ploop0/DiskDescriptor.xml'
}

create() { on one 'mkdir /pstorage; pstorage-mount -c test /pstorage; mkdir /pstorage/ploop0; ploop init -s 1g -t ext4 /pstorage/ploop0/img0'; }

join() { on "$1" 'systemctl start pstorage-targetd; shaman -c test join; . /root/nfs-host.sh'; } # NAME

share() {
    on one '. /root/nfs-resource.sh' && soon served_by one\|two &&
        mount 192.168.0.50:/mnt/ploop0/share /nfsshare && mount -o vers=3,nolock 192.168.0.50:/mnt/ploop0/share /nfsshare3 || return
    write 4 /nfsshare/4 &
    write 3 /nfsshare3/3 &
}

resource() { nsenter --net="/run/netns/${witness:-one}" /usr/local/bin/shaman -c test stat | grep ' nfs\b\|^nfs\b'; }

served_by() { resource | grep -i active | grep -owE "$1"; } # NAME

move_to() { on "$1" "shaman -c test move-to nfs $1" && soon served_by "$1"; } # NAME

# The client keeps a disk with xfs in the share.
disk_in_share() {
    local PATH=/usr/local/bin:$PATH disk=/nfsshare/disk/DiskDescriptor.xml
    on one 'exportfs -o rw,no_root_squash 192.168.0.2:/mnt/ploop0' && mount 192.168.0.1:/mnt/ploop0 /nfsshare &&
        mkdir /nfsshare/disk && ploop init -s 400m -t xfs /nfsshare/disk/root.hds && ploop mount -m /mnt $disk && cp /root/expected /mnt &&
        ploop snapshot $disk && ploop resize -s 500m $disk && ploop umount $disk && ploop check -r $disk &&
        ploop mount -m /mnt $disk && cmp /root/expected /mnt/expected && ploop umount $disk && umount /nfsshare
}

# Appends numbers to a file that it keeps open and locked, and notes how long each takes. If the lock were lost, the kernel would fail the writes.
write() { # VERSION FILE
    local n began
    exec 5>> "$2"
    flock 5 || return
    for ((n = 1; ; n++)); do
        [ ! -e stop ] || break
        began=${EPOCHREALTIME/./}
        { echo $n >&5 && sync "$2"; } 2>> failed || { echo "write $n to $2" >> failed; break; }
        echo $((${EPOCHREALTIME/./} - began)) >> "waits$1"
        sleep 1
    done
    echo $((n - 1)) > "written$1"
}

has_lines() { [ -s failed ] || [ "$(cat "$1" | wc -l)" -ge "$2" ]; } # FILE NUMBER

# Waits until both writers have gone on, and prints the longest wait since the last call, in microseconds.
longest() {
    local version
    for version in 3 4; do touch waits$version; soon has_lines waits$version $(($(wc -l < waits$version) + 3)) || return; done
    [ ! -s failed ] || { cat failed; return 1; }
    cat waits3 waits4 | sort -n | tail -n 1
    : > waits3 > waits4
}

# The dead server's disk stays in the kernel that both share, so the other one must not take it for its own.
power_off() { # NAME OTHER
    witness=$2
    on "$2" 'for name in /sys/block/nbd*/backend; do mount --bind /dev/null $name; done' &&
        ip link set "$1" nomaster && echo 1 > "/sys/fs/cgroup/$1/cgroup.kill" && soon served_by "$2"
}

# Reads what was written, on the server that is left.
finish() { # NAME
    local version
    touch stop
    for version in 3 4; do
        soon test -s written$version && on "$1" "cat /mnt/ploop0/share/$version" | cmp - <(seq "$(cat written$version)") || return
    done
    [ ! -s failed ] && echo $(($(cat written3) + $(cat written4)))
}

explain() {
    local name
    for name in one two; do cat $name.log; on $name 'shaman -c test stat; tail -n 40 /var/log/units'; done
    dmesg | tail -n 20
    false
}

. ./shell.sh
