# Each transaction discards and rewrites one of the slots of an image, and then stores its number in
# the first sector. The patterns repeat and include zeros. The discards fragment the file, so ext4
# keeps rewriting extent blocks, which contain their own CRC32C.
FILESYSTEM=ext4
SLOTS=499

io() { qemu-io -f qcow2 --cache=writeback --discard=unmap "$@" "$MNT/image"; }
slot() { range="$((1 + $1 * 97 % SLOTS))M 64k" pattern=$(($1 % 5)); }

create() { qemu-img create -q -f qcow2 -o preallocation=metadata "$MNT/image" $((SLOTS + 1))M; }

run() {
    for ((n = $1; n < LAST; n++)); do
        slot $n
        printf '%-512d' $n >number
        io -c "discard -q $range" -c "write -q -P $pattern $range" -c flush -c 'write -q -s number 0 512' -c flush >&2
        echo $n
        sleep 0.2
    done
}

verify() {
    qemu-img check -q "$MNT/image" || [ $? = 3 ] # a crash may leak clusters
    qemu-img dd -f qcow2 bs=512 count=1 if="$MNT/image" of=number
    local last=$(($(<number))) reads=()
    for ((n = last; n > 0 && n > last - SLOTS + 1; n--)); do # the next transaction may have begun
        slot $n
        reads+=(-c "read -q -P $pattern $range")
    done
    io -r "${reads[@]}" >&2
    echo $last
}

