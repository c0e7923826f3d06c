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
        [ $n = "$1" ] || start_chunk_server $n
    done
    daemon target -c local targetd -r /data/targetd "${nbd[@]}"
}

start_chunk_server() {
    ./pstorage -c local csd -r $data/cs$1 > cs$1.log 2>&1 &
    pids[$1]=$!
}

# start_and_lose N - run all daemons, and kill one chunk server as soon as all chunks can be read
start_and_lose() {
    daemon mds -c local mdsd -r $data/mds --console '' || return
    start_chunk_server 1
    start_chunk_server 2
    start_chunk_server 3
    until p stat > stat.txt && grep -q '(3 avail' stat.txt && ! grep -q "': unknown\|': failure" stat.txt; do sleep 0.1; done
    kill -9 "${pids[$1]}"
    daemon target -c local targetd -r /data/targetd "${nbd[@]}"
    grep '^Chunks:' stat.txt
}

await_whole() { until p stat | grep -q '^Chunks:.*(100%) healthy'; do sleep 1; done; }

blkid /dev/vdc > /dev/null || mke2fs -q -t ext4 /dev/vdc || exit
mkdir -p /data
mount /dev/vdc /data || exit
. ./shell.sh
