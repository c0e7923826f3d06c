# Runs in each of two guests that take part in high availability, and mount a volume in turn.

shaman() { ./pstorage -c "$cluster" -b "$mds" --timeout 60s shaman "$@"; }

serve() {
    ./pstorage -c "$cluster" -b "$mds" targetd --nbd '' --iscsi '' >> targetd.log 2>&1 &
    targetd=$!
}

crash() { kill -9 $targetd && { wait $targetd; true; }; }

# The card becomes part of a bond, which keeps its address and carries a VLAN, where the resource has its addresses.
network() {
    local own=$(ip -o -4 address show eth0 | awk '{ print $4 }')
    local last=${own##*.}
    modprobe bonding max_bonds=0 && ip address flush eth0 && ip link set eth0 down && ip link add bond0 type bond mode active-backup && ip link set eth0 master bond0 &&
        ip address add "$own" dev bond0 && ip link set bond0 up &&
        ip link add link bond0 name front type vlan id 5 && ip link set front up &&
        ip address add "10.79.0.$last" dev front && ip address add "fd79::${last%/*}/64" dev front nodad
}

join() { # NAME CLUSTER MDS
    cluster=$2 mds=$3
    hostname "$1" && modprobe nbd && network && serve && shaman join
}

addresses=(10.79.0.100 fd79::100)

# Another host has the resource's addresses, and answers there.
reaches() {
    local address
    for address in "${addresses[@]}"; do
        ! ip -o address | grep -qF " $address/" && timeout 5 bash -c ": < /dev/tcp/$address/9" 2>&1 | grep -q refused || return
    done
}

is_mounted() { findmnt --mountpoint /mnt > /dev/null; }

# Waits until a command succeeds, for two minutes at most.
soon() { # COMMAND...
    local end=$((SECONDS + 120))
    until "$@"; do
        [ $SECONDS -lt $end ] || { tail -n 30 targetd.log; shaman stat; return 1; }
        sleep 0.5
    done
}

nothing_is_left() { ! is_mounted && [ -z "$(cat /sys/block/nbd*/pid 2> /dev/null)" ] && [ -z "$(ls /run/pstorage/"$cluster"/ha)" ]; }

# Files that reach the disk.
synced() { # NAME
    local n
    for n in {1..20}; do echo "$1 $n" > "/mnt/$1$n" || return; done
    sync -f /mnt
}

# Files that do not: the kernel holds them, and the blocks of the folder and of the journal, until it can write them.
held_back() { # NAME
    synced "$1" > /dev/null 2>&1 &
    writer=$!
}

has() { # NAME...
    local name n
    for name; do
        for n in {1..20}; do [ "$(cat "/mnt/$name$n")" = "$name $n" ] || return; done
    done
}

lacks() { ! ls /mnt/"$1"* 2> /dev/null; } # NAME

. ./shell.sh
