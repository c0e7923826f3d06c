# Runs in the guest: a volume as a disk by pstorage-nbd with a read cache, so without a server.
ln -s pstorage pstorage-nbd
disk=/dev/pstorage/v
log=/run/pstorage/nbd/v.log

map() { ./pstorage-nbd -c "$cluster" -b "$mds" map "${1:-v}" -C "cache-${1:-v}" -R 32; }

attach() { # CLUSTER MDS
    cluster=$1 mds=$2
    map && head -c 1M /dev/urandom > data && dd if=data of=$disk bs=1M oflag=direct conv=fsync status=none
}

explain() { cat $log; dmesg | grep nbd | tail -n 20; false; }

exits() { # CODE COMMAND...
    local code=0
    "${@:2}" || code=$?
    [ $code = "$1" ] || { echo "exit code $code"; return 1; }
}

# A volume is mapped once, and only if it exists.
refusals() { exits 5 map && exits 3 map nothing; }

same() { dd if=$disk bs=64k count=16 iflag=direct status=none | cmp - data; }

received() { cat /sys/class/net/e*/statistics/rx_bytes; }

# The data are read, and far fewer bytes come over the network.
cached() {
    local before
    before=$(received)
    same && echo "received $(($(received) - before))" && (($(received) - before < 256 * 1024))
}

warm() { same && same && same && cached; }

keeper() { ./pstorage-nbd list --json | sed -n 's/.*"keeper": \([0-9]*\).*/\1/p'; }

ended() { # PID
    local n
    for ((n = 0; n < 300; n++)); do grep -qs '^State:.[^Z]' "/proc/$1/status" || return 0; sleep 0.1; done
    return 1
}

detach() {
    local pid
    pid=$(keeper)
    ./pstorage-nbd unmap v && ended "$pid" && ! [ -e $disk ]
}

stopped() { detach && map && cached; }

# The disk stays when its process is killed, and goes on with an empty cache.
killed() {
    local pid
    pid=$(keeper)
    kill -9 "$pid" && ended "$pid" && map && grep -q 'empty read cache' $log && warm
}

. ./shell.sh
