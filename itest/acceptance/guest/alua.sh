# Runs in each of two guests that have paths through three hosts to three LUNs. The *.conf files beside this are what
# docs/how-to/iscsi.md and iscsi-paths.md recommend.
. ./database.sh

connect() { # INITIATOR TARGET ROUTER PORTAL
    target=$2
    ip route add default via "$3"
    modprobe -a iscsi_tcp dm_multipath sg
    { grep -v noop_out iscsid.conf; cat paths.conf; } > /etc/iscsi/iscsid.conf
    sed '/^ *defaults/a recheck_wwid yes' multipath.conf > /etc/multipath.conf
    echo "InitiatorName=$1" > /etc/iscsi/initiatorname.iscsi
    echo 'OPTIONS:="nowatch"' > /etc/udev/rules.d/99-nowatch.rules # probing a disk after each command is slow to emulate
    udevadm control --reload
    multipathd -d &> multipathd.log &
    iscsid && iscsiadm -m discovery -t sendtargets -p "$4" && iscsiadm -m node -T "$target" --login
}

versions() { echo "Linux $(uname -r)$(dpkg-query -Wf ', ${Package} ${Version}' open-iscsi multipath-tools sg3-utils sqlite3)"; }

paths() { readlink -e /dev/disk/by-path/ip-${2:-*}:3260-iscsi-$target-lun-$1; } # LUN [PORTAL]

map() { # LUN
    local holders=(/sys/class/scsi_disk/*:$1/device/block/*/holders/*)
    echo "/dev/${holders[0]##*/}"
}

# Waits until multipathd has all nine paths, of which only those through the owner are active.
settled() { # PORTAL
    local end=$((SECONDS + 90))
    until multipathd show paths raw format '/dev/%d %t %T' | awk -v own=" $(echo $(paths '*' $1)) " \
        '$2 == "active" && $3 == (index(own, " " $1 " ") ? "ready" : "ghost") { n++ } END { exit n != 9 }'; do
        [ $SECONDS -lt $end ] || { multipathd show paths; return 1; }
        sleep 1
    done
}

# scsi_id, udev, the kernel and multipathd agree on all paths.
one_wwid() { # LUN
    local path
    for path in $(paths $1); do
        /lib/udev/scsi_id -g -u -d $path
        udevadm info -q property --value --property ID_SERIAL $path
        sed s/^naa./3/ /sys/block/${path##*/}/device/wwid
        sed s/^mpath-// /sys/block/${path##*/}/holders/*/dm/uuid
    done | uniq -c | awk '{ print } END { exit $1 != 12 }'
}

# Runs a command of reservations.sh on one path, or on all of them. Like fence_scsi, it first clears a unit attention.
via() { # LUN PORTAL|'*' COMMAND...
    local disk all
    all=$(paths $1 "$2") || return
    for disk in $all; do
        disk=(/sys/block/${disk##*/}/device/scsi_generic/*)
        disk=/dev/${disk##*/} # the tools cannot open a read-only block device
        sg_raw $disk 0 0 0 0 0 0 &> /dev/null # TEST UNIT READY
        "${@:3}" || return
    done
}

register() { via $1 '*' pr --out --register-ignore --param-sark=$2; } # LUN KEY
reserve() { pr --out --reserve --prout-type=5 --param-rk=$1; } # KEY
preempt() { pr --out --preempt${3:+-$3} --prout-type=5 --param-rk=$1 --param-sark=$2; } # KEY VICTIM [abort]

# Only these keys are registered, each on three paths, and the first holds the reservation.
reserved() { keys $(printf '%s\n' "$@" "$@" "$@" | sort) && held $1 'Write Exclusive, registrants only'; } # KEY...

# The target itself refuses a write, whatever the kernel knows about the disk.
protected() { sg_raw -s 512 -i /dev/zero $disk 2a 0 0 0 0 0 0 0 1 0 2>&1 | grep 'Data Protect'; }
blocked() { for _ in attention read; do sg_raw -r 512 $disk 28 0 0 0 0 0 0 0 1 0; done 2>&1 | grep 'Logical unit not supported'; }

forget() { # LUN
    local path map=$(map $1)
    # A read by udev may be queued, and keep the map open.
    multipathd disablequeueing map ${map##*/} && udevadm settle --timeout=600 && multipath -R 10 -f $map || return
    for path in /sys/class/scsi_disk/*:$1; do echo 1 > $path/device/delete; done
}

. ./reservations.sh
