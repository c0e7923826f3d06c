# Runs in the guest, under systemd: a host of the cluster that is also its own client. PostgreSQL has its data on a LUN
# with two paths, and its log on a mapped volume. The files *.conf and fstab are the examples of the manual.
export DEBIAN_FRONTEND=noninteractive
target=iqn.2014-04.com.pstorage:san1
database=postgresql@15-main

p() { pstorage -c pcs1 --timeout 2m "$@"; }
sql() { psql -U postgres -qAt "$@"; }
soon() { local n; for ((n = 0; n < 120; n++)); do ! "$@" > /dev/null 2>&1 || return 0; sleep 2; done; "$@"; }

# The commands that have several steps are subshells, which end at the first failure.
install_package() (
    set -e
    systemctl is-system-running --wait
    systemctl stop $database
    dpkg -i pstorage_"$1"-1_*.deb
)

# The logical volume also has the metadata. The key comes last, because it encrypts all later disks.
join() ( # FIRST-HOST ADDRESS
    set -e
    vgcreate disks /dev/vdc
    lvcreate -l 100%FREE -n first disks
    mkfs.ext4 -q -E nodiscard /dev/disks/first
    mkdir -p /pstorage/lvm
    echo '/dev/disks/first /pstorage/lvm ext4 noatime,nofail 0 2' >> /etc/fstab
    systemctl daemon-reload
    mount /pstorage/lvm
    printf '%s\n' CLUSTER=pcs1 {MDSD,CSD,TARGETD}_ARGS=--insecure-network > /etc/pstorage/daemons.env
    p make-mds -b "$1" -a "$2" -r /pstorage/lvm/mds --insecure-network
    p make-cs -r /pstorage/lvm/cs --insecure-network
    systemctl enable --now pstorage-mdsd pstorage-csd pstorage-targetd
    p disk add /dev/nvme0n1
    p disk-key create --export /root/pcs1.key
    p disk add /dev/vdd
    lsblk -o NAME,TYPE,LOG-SEC,MOUNTPOINTS
)

connect_lun() (
    set -e
    p create lun -s 256M --chunk-size 32M
    p iscsi create -n san1 -a 127.0.0.11,1 -a 127.0.0.12,2
    p iscsi lun-add -t san1 -l 1 --volume lun
    p iscsi start -t san1
    cat iscsid.conf >> /etc/iscsi/iscsid.conf
    cp multipath.conf /etc
    systemctl restart multipathd
    iscsiadm -m discovery -t sendtargets -p 127.0.0.11
    systemctl start open-iscsi
    soon test -e /dev/mapper/mpatha
    mkfs.ext4 -q -E nodiscard -L lun /dev/mapper/mpatha
)

map_volume() (
    set -e
    p create demo -s 256M --chunk-size 32M
    systemctl enable --now pstorage-nbd@demo
    mkfs.ext4 -q -E nodiscard /dev/pstorage/demo
)

# A third volume has a file system in one partition, and a logical volume in another.
stack_devices() (
    set -e
    p create stacked -s 64M --chunk-size 32M
    systemctl enable --now pstorage-nbd@stacked
    printf ',16M\n,\n' | sfdisk -q --lock /dev/pstorage/stacked
    soon test -e /dev/pstorage/stacked-part2
    vgcreate stacked "$(realpath /dev/pstorage/stacked-part2)"
    lvcreate -l 100%FREE -n top stacked
    for device in /dev/pstorage/stacked-part1 /dev/stacked/top; do
        mkfs.ext4 -q -E nodiscard $device
        echo "$device /mnt/${device##*/} ext4 _netdev,nofail,x-systemd.device-timeout=1h 0 2" >> /etc/fstab
    done
)

# No unit knows this device, so it is still mapped when the front end stops.
map_by_hand() { { p ls spare || p create spare -s 8M --chunk-size 8M; } && p nbd map spare; }

move_database() (
    set -e
    cat fstab >> /etc/fstab
    mkdir -p /srv/{lun,demo} /etc/systemd/system/$database.service.d
    cp database.conf /etc/systemd/system/$database.service.d
    systemctl daemon-reload
    timeout 3m systemctl start $(systemd-escape --path --suffix=mount /srv/{lun,demo} /mnt/{stacked-part1,top})
    cd /var/lib/postgresql/15
    mv main/pg_wal /srv/demo
    ln -s /srv/demo/pg_wal main
    mv main /srv/lun
    ln -s /srv/lun/main
    echo 'local all all trust' > /etc/postgresql/15/main/pg_hba.conf
    systemctl start $database
    soon sql -c 'CREATE TABLE commits (number int PRIMARY KEY, filler text)'
)

# The number of each commit leaves the guest at once, by the third serial line.
write() {
    sql >&4 2> writer.log <<< "INSERT INTO commits SELECT coalesce(max(number), 0) + 1, repeat('x', 1000) FROM commits RETURNING number \watch 2" &
    writer=$!
}

has_commits() { soon sql -c '' && [ "$(sql -c "SELECT count(*) FROM commits WHERE number <= $1")" = "$1" ]; } # COUNT

is_healthy() (
    set -e
    systemctl is-system-running --wait || { systemctl --failed; exit 1; }
    p upgrade-check --wait 5m
    for dir in /mnt/{stacked-part1,top}; do soon mountpoint $dir; done
    [ "$(pgrep -cf '^/usr/bin/pstorage .*csd ')" = 3 ]
)

upgrade() (
    set -e
    dpkg -i pstorage_"$1"-1_*.deb
    while systemctl --quiet is-active pstorage-upgrade; do sleep 2; done
    p restart-services --front-ends
    for unit in pstorage-mdsd 'pstorage-csd@*' pstorage-targetd; do
        for pid in $(systemctl show --value --property MainPID "$unit"); do [ /proc/"$pid"/exe -ef /usr/bin/pstorage ]; done
    done
    kill -0 "$writer"
)

allows_logins() { soon systemctl is-active systemd-user-sessions && ! systemctl is-active $database; }

. ./shell.sh
