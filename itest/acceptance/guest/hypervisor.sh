# Runs in the guest: a host that runs all daemons, and uses their volumes through its page cache.
p() { ./pstorage -c test "$@"; }

await() { # COMMAND...
    local n
    for ((n = 0; n < 240; n++)); do ! "$@" > /dev/null 2>&1 || return 0; sleep 0.5; done
    "$@"
}

daemon() { # LOG COMMAND...
    ./pstorage -c test "${@:2}" > "$1.log" 2>&1 &
    daemons+=($!)
    await grep -qx ready "$1.log"
}

make_ext4() { # DEVICE DIRECTORY
    mke2fs -q -F -t ext4 -m 0 -E nodiscard,lazy_journal_init=1 "$1" && mkdir -p "$2" && mount -o noinit_itable "$1" "$2"
}

add_disk() { # NAME of its device
    make_ext4 "/dev/$1" "/$1" && p make-cs -r "/$1/cs" && daemon "$1" csd -r "/$1/cs"
}

start_cluster() {
    ulimit -n 65536 # as in the systemd units
    modprobe nbd && p make-mds -I -a 127.0.0.1 -r /srv/mds && daemon mdsd mdsd -r /srv/mds --console '' &&
        add_disk vdc && daemon targetd targetd && p set-attr / replicas=1
}

# Every thread of every daemon has PF_MEMALLOC_NOIO and PF_LOCAL_THROTTLE.
protected() {
    local pid thread fields
    for pid in "${daemons[@]}"; do
        for thread in /proc/"$pid"/task/*/stat; do
            read -ra fields < "$thread" && (((fields[8] & 0x180000) != 0x180000)) && { echo "$thread"; return 1; }
        done
        grep -q 'VmLck:[[:space:]]*[1-9]' /proc/"$pid"/status && grep -qx -- -900 /proc/"$pid"/oom_score_adj || return
    done
}

explain() {
    local pid
    for pid in "${daemons[@]}"; do grep -h . /proc/"$pid"/task/*/wchan | sort | uniq -c; done
    grep 'Dirty\|Writeback\|MemFree' /proc/meminfo
    tail -n 8 ./*.log $(grep -ls . /run/pstorage/nbd/*.log)
    dmesg | tail -n 20
    false
}

# Each attach_KIND mounts an ext4 file system at /mnt, and detach_KIND removes it.
attach_nbd() { p create v -s 8G && p nbd map v --connections 4 && make_ext4 /dev/pstorage/v /mnt; }
detach_nbd() { umount /mnt && p nbd unmap v && await p rm v --yes; }

attach_iscsi() {
    local disk=/dev/disk/by-path/ip-127.0.0.1:3260-iscsi-iqn.2014-04.com.pstorage:v-lun-1
    echo InitiatorName=iqn.1993-08.org.debian:01:guest > /etc/iscsi/initiatorname.iscsi
    p create v -s 8G && modprobe -a iscsi_tcp sd_mod && iscsid && iscsiadm -m discovery -t sendtargets -p 127.0.0.1 --login &&
        await test -b $disk && make_ext4 $disk /mnt
}
detach_iscsi() { umount /mnt && iscsiadm -m node --logout && await p rm v --yes; }

mount_cluster() { modprobe -a fuse loop && mkdir -p /pstorage && p mount /pstorage; }

attach_loop() { mount_cluster && truncate -s 8G /pstorage/v && loop=$(losetup --find --show /pstorage/v) && make_ext4 "$loop" /mnt; }
detach_loop() { umount /mnt && losetup -d "$loop" && rm /pstorage/v && await umount /pstorage; }

attach_ploop() {
    mount_cluster && mkdir /pstorage/v && ./pstorage ploop init -s 4g /pstorage/v/root.hds &&
        ./pstorage ploop mount -m /mnt /pstorage/v/DiskDescriptor.xml
}
detach_ploop() { ./pstorage ploop umount -m /mnt && rm -r /pstorage/v && await umount /pstorage; }

# The numbers shift each copy of the program, so that a misplaced block does not match.
data() { # MIB
    local n copies=$((($1 << 20) / $(stat -c %s pstorage) + 1))
    for ((n = 0; n < copies; n++)); do echo $n; cat pstorage; done
}

# Writes through the page cache, reads the data back, and prints the times.
write_through() { # MIB
    local began=$SECONDS device longest=0 since=$SECONDS sectors=0 stat
    device=/sys/dev/block/$(mountpoint -d /mnt)
    { data "$1" > /mnt/data && sync /mnt/data; } &
    while kill -0 $! 2> /dev/null; do
        read -rt 1 <&3 # a pause that needs no memory: the host sends nothing meanwhile
        read -ra stat < "$device/stat"
        ((stat[6] - sectors < 8192)) || sectors=${stat[6]} since=$SECONDS
        ((SECONDS - since <= longest)) || longest=$((SECONDS - since))
        ((longest < 30)) || { echo "less than 4 MiB was written in 30 s"; return 1; }
    done
    wait $! || return
    echo "$(($(stat -c %s /mnt/data) >> 20)) MiB in $((SECONDS - began)) s, longest pause $longest s"
    echo 1 > /proc/sys/vm/drop_caches && data "$1" | cmp - /mnt/data && no_kernel_errors
}

no_kernel_errors() { ! dmesg | grep -i 'out of memory\|I/O error\|EXT4-fs error'; }

# Counts the kernel threads that read replies.
receivers() { grep -ls recv_work /proc/[0-9]*/stack | wc -l; }

# Maps volumes while the kernel is slow to create threads, and checks that every connection has a
# receiver. It prints how many devices had to start over.
map_on_busy_host() { # COUNT
    local n hogs=() missing=0
    for ((n = 1; n <= $1; n++)); do p create "v$n" -s 64M > /dev/null || return; done
    chrt --idle --pid 0 2 # kthreadd
    for n in 1 2; do timeout 600 bash -c 'while :; do :; done' & hogs+=($!); done
    for ((n = 1; n <= $1; n++)); do p nbd map "v$n" --connections 4 > /dev/null || missing=1; done
    kill "${hogs[@]}"
    chrt --other --pid 0 2
    for ((n = 0; n < 10 && $(receivers) < 4 * $1; n++)); do sleep 1; done # less than the kernel's timeout
    echo "$(receivers) receivers for $((4 * $1)) connections; $(grep -l 'one at a time' /run/pstorage/nbd/*.log | wc -l) devices started over"
    ((!missing && $(receivers) == 4 * $1)) && ! dmesg | grep 'timed out' && no_kernel_errors
}

available() { awk '/^MemAvailable/ { print $2 }' /proc/meminfo; }

busy_times() { # of the daemons
    local pid
    for pid in "${daemons[@]}"; do awk '{ printf "%d ", ($14 + $15) / 100 }' /proc/"$pid"/stat; done
}

# Maps volumes with four connections each, and prints the memory that each takes on the host.
map_many() { # COUNT
    local n before began
    p set-attr / chunk-size=1M > /dev/null || return
    for ((n = 1; n <= $1; n++)); do p create "v$n" -s 64M > /dev/null || return; done
    before=$(available) began=$SECONDS
    for ((n = 1; n <= $1; n++)); do
        p nbd map "v$n" --connections 4 > /dev/null || return
        ((n % 20)) || echo "$n devices after $((SECONDS - began)) s; seconds of processor time: $(busy_times)" > /dev/console
    done
    echo "$1 devices in $((SECONDS - began)) s, $(((before - $(available)) / $1)) KiB each"
}

# Every mapped device has its own data.
verify_many() { # COUNT
    local n
    for ((n = 1; n <= $1; n++)); do printf %4096d $n | dd of="/dev/pstorage/v$n" bs=4k iflag=fullblock oflag=direct conv=fsync status=none || return; done
    for ((n = 1; n <= $1; n++)); do [ "$(dd if="/dev/pstorage/v$n" bs=4k count=1 iflag=direct status=none)" = "$(printf %4096d $n)" ] || return; done
    ! dmesg | grep 'timed out' && no_kernel_errors
}

postgres() { runuser -u postgres -- "$(echo /usr/lib/postgresql/*/bin)/$1" "${@:2}"; }
sql() { postgres psql -h /tmp -qAt -v ON_ERROR_STOP=1 "$@"; }

start_database() {
    attach_nbd && head -c 8M pstorage > /mnt/old && install -d -o postgres /mnt/db && postgres initdb -k -N /mnt/db > /dev/null 2>&1 &&
        postgres pg_ctl -D /mnt/db -l /tmp/postgres.log -w -o '-k /tmp -c listen_addresses= -c shared_buffers=16MB' start > /dev/null 2>&1 &&
        sql -c 'create table t (id serial primary key, pad text)' && sync || return
    until [ -e stop ]; do echo "insert into t (pad) select repeat('x', 1000) from generate_series(1, 100); select 1;"; sleep 0.2; done |
        sql > commits 2> client.log &
    client=$!
}

commits() { wc -l < commits; }
commits_exceed() { (($(commits) > $1)); }
writes_wait() { p stat | grep 'waiting for free space'; }

# A buffered writer fills the cluster, and then the page cache.
fill() { # MIB
    await commits_exceed 10 || return
    { data "$1" > /mnt/data && sync /mnt/data; } &
    writer=$!
    await writes_wait && writes_wait
}

# Reads from the waiting device, and prints the longest time that 1 MiB took.
stay_full() { # SECONDS
    local end=$((SECONDS + $1)) began longest=0
    while ((SECONDS < end)); do
        began=$SECONDS
        dd if=/mnt/old bs=64k count=16 iflag=direct,noatime status=none | cmp -n 1M - pstorage || return
        ((SECONDS - began <= longest)) || longest=$((SECONDS - began))
        sleep 7
    done
    writes_wait > /dev/null && kill -0 $client $writer && echo "longest read $longest s" && ((longest < 60))
}

# Adds a disk, and prints how long the database takes to continue.
add_space() {
    local before began=$SECONDS added first
    before=$(commits) && add_disk vdd > /dev/null && added=$SECONDS && await commits_exceed "$before" && first=$SECONDS &&
        await commits_exceed $((before + 10)) &&
        echo "disk added in $((added - began)) s, first commit $((first - added)) s later, ten more in $((SECONDS - first)) s"
}

verify_database() { # MIB
    wait $writer && touch stop && wait $client || return
    postgres pg_ctl -D /mnt/db -w stop > /dev/null 2>&1 && umount /mnt && e2fsck -fn /dev/pstorage/v > e2fsck.log 2>&1 && mount /dev/pstorage/v /mnt &&
        data "$1" | cmp - /mnt/data && postgres pg_checksums -c /mnt/db > /dev/null 2>&1 &&
        postgres pg_ctl -D /mnt/db -l /tmp/postgres.log -w -o '-k /tmp -c listen_addresses=' start > /dev/null 2>&1 || return
    (($(sql -c 'select count(*) from t' 2> /dev/null) == 100 * $(commits))) &&
        ! grep 'ERROR\|FATAL\|PANIC' /tmp/postgres.log client.log | grep -v 'autovacuum process due to administrator' &&
        no_kernel_errors && echo "$(commits) commits, all found"
}

chmod 755 /tmp/job
. ./shell.sh
