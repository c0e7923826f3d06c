# Runs in the guest: the kernel's initiator on a target that moves from host to host. One fio writes and verifies all the time; another
# one, the probe, has one small write in flight, and tells how long it had to wait.
# iscsid.conf and multipath.conf beside this are what docs/how-to/iscsi.md recommends.

attach() { # TARGET LUN PORTAL...: with several portals, as one multipath disk
    local target=$1 lun=$2 portal
    shift 2
    modprobe -a iscsi_tcp dm_multipath
    cp iscsid.conf /etc/iscsi/iscsid.conf
    cp multipath.conf /etc/multipath.conf
    echo 'InitiatorName=iqn.1993-08.org.debian:01:guest' > /etc/iscsi/initiatorname.iscsi
    iscsid && { [ $# = 1 ] || multipathd; } && iscsiadm -m discovery -t sendtargets -p "$1" || return
    for portal; do iscsiadm -m node -T "$target" -p "$portal" --login || return; done
    paths=$#
    disk=/dev/disk/by-path/ip-$1:3260-iscsi-$target-lun-$lun
    until [ -b "$disk" ]; do sleep 0.5; done # udev makes it
    disk=$(readlink -f "$disk")
    [ $paths = 1 ] && return
    until [ -e "/sys/block/${disk##*/}/holders"/dm-* ]; do sleep 0.5; done
    disk=/dev/$(ls "/sys/block/${disk##*/}/holders")
}

# Every path is logged in, and no multipath disk has given one up.
connected() {
    [ "$(cat /sys/class/iscsi_session/session*/state | grep -c LOGGED_IN)" = $paths ] &&
        { [ $paths = 1 ] || ! dmsetup status --target multipath | grep -q ' F '; }
}

begin() {
    fio --name=verify --thread --filename="$disk" --direct=1 --ioengine=libaio --iodepth=4 --rw=randwrite --bsrange=4k-16k --size=32M --rate_iops=25 \
        --verify=crc32c --verify_backlog=64 --verify_fatal=1 --verify_state_save=0 --time_based --runtime=2h --minimal > verify.log 2>&1 &
    verifier=$!
}

# Starts the probe.
probe() {
    fio --name=probe --thread --filename="$disk" --direct=1 --rw=randwrite --bs=4k --offset=48M --size=4M --thinktime=40ms --time_based --runtime=2h \
        --minimal > probe.log 2>&1 &
    probe=$!
}

probes() { sed -n 's/^syscw: //p' /proc/$probe/io; }

# Waits until the probe has written some more, and all paths work. It fails where a fio has ended.
works() {
    local end=$(($(probes) + 5))
    while kill -0 $verifier && kill -0 $probe; do
        [ "$(probes)" -ge $end ] && connected && return
        sleep 0.2
    done
    cat verify.log probe.log
    return 1
}

# Ends a fio, and prints a field of its report. It fails where a request has.
ended() { # PID LOG FIELD
    kill -INT $1
    wait $1
    grep '^3;' $2 | awk -F';' -v field=$3 '$5 == 0 { print $field; good = 1 } END { exit !good }' || { cat $2; return 1; }
}

longest() { ended $probe probe.log 80; } # of the probe's writes, in microseconds

verified() { ended $verifier verify.log 6; } # KiB

# The kernel has reported no error to anybody.
no_errors() { ! dmesg | grep -E "I/O error,? (on )?dev ${disk##*/}[, ]"; }

. ./shell.sh
