# Runs in the guest: a whole cluster on the attached disk, until the power is cut.
data=/data/cluster
nbd=(--nbd 0.0.0.0:10809 --iscsi '' --insecure-network)

p() { ./pstorage -c local "$@"; }

# daemon NAME ARGUMENT... - start a daemon, and wait until it is ready
daemon() {
    ./pstorage "${@:2}" > "$1.log" 2>&1 &
    until grep -qs '^ready' "$1.log"; do
        kill -0 $! || { cat "$1.log"; return 1; }
        sleep 0.2
    done
}

start_all() { daemon up up --data $data --cs 3 --replicas 3:2 --chunk-size 4M --volume v=256M "${nbd[@]}"; }

# start_without N - run the same cluster as separate daemons, except for one chunk server
start_without() {
    local n
    daemon mds -c local mdsd -r $data/mds --console '' || return
    for n in 1 2 3; do
        [ $n = "$1" ] || ./pstorage -c local csd -r $data/cs$n > cs$n.log 2>&1 &
    done
    daemon target -c local targetd -r /data/targetd "${nbd[@]}"
}

await_whole() { until p stat | grep -q '^Chunks:.*(100%) healthy'; do sleep 1; done; }

blkid /dev/vdc > /dev/null || mke2fs -q -t ext4 /dev/vdc || exit
mkdir -p /data
mount /dev/vdc /data || exit
. ./shell.sh
