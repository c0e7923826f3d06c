# Runs in a guest whose root disk is served over vhost-user-blk. Two writers, one for each processor and queue, replace files and verify the others
# from the disk, until the host sends "stop" to the third serial port. The host can also send "trim" and "grow". Errors begin with "failed".
exec 3< /dev/ttyS2
fail() { echo "failed $*"; }
echo "disk $(cat /sys/block/vda/serial) $(ls /sys/block/vda/mq | wc -l) $(cat /sys/block/vda/queue/write_cache)"

# The snapshot has the same root file system, and is read-only.
[ "$(cat /sys/block/vdc/ro)" = 1 ] || fail "to see that the snapshot is read-only"
dumpe2fs -h /dev/vdc > /dev/null 2>&1 || fail "to read the snapshot"

# write NUMBER - files alternate between direct and buffered I/O. Each has a checksum that was computed before it was written.
write() {
    local dir=/data/$1 n=0 name mode
    mkdir -p $dir
    until [ -e /tmp/stop ]; do
        name=$dir/$((n % 8)) mode=conv=fsync
        [ $((n % 2)) = 0 ] || mode=oflag=direct
        if [ -e $name ]; then dd if=$name bs=256K iflag=direct status=none | md5sum | cmp -s - $name.sum || fail "to verify $name"; fi
        head -c $(((RANDOM % 256 + 1) * 4096)) /dev/urandom > /tmp/next$1
        md5sum < /tmp/next$1 > $name.sum
        dd if=/tmp/next$1 of=$name bs=64K $mode status=none || fail "to write $name"
        echo "wrote $1 $((n += 1))"
    done
}

# The host has filled the 4 MiB at 3 GiB and the 4 MiB after them, behind the file system.
trim() {
    blkdiscard -f -o 3G -l 4M /dev/vda 2> /dev/null || fail "to discard"
    blkdiscard -f -z -o 3076M -l 4M /dev/vda 2> /dev/null || fail "to write zeros"
    fstrim / || fail "to trim the file system"
    dd if=/dev/vda bs=1M skip=3072 count=8 iflag=direct status=none | cmp -s -n 8M - /dev/zero || fail "to read zeros"
    echo "trimmed $(cat /sys/block/vda/queue/{discard,write_zeroes}_max_bytes | xargs)"
}

size=$(blockdev --getsize64 /dev/vda)
grow() {
    while [ "$(blockdev --getsize64 /dev/vda)" = $size ]; do sleep 0.2; done
    size=$(blockdev --getsize64 /dev/vda)
    dd if=/bin/bash of=/dev/vda bs=4K count=1 seek=$((size / 4096 - 1)) oflag=direct status=none || fail "to write the last block"
    echo "grown $size"
}

taskset -c 0 bash -c "$(declare -f write fail); write 0" &
taskset -c 1 bash -c "$(declare -f write fail); write 1" &
while read -r -u 3 line && [ "$line" != stop ]; do
    case $line in trim | grow) $line ;; esac
done
touch /tmp/stop
wait
sync
echo 3 > /proc/sys/vm/drop_caches
for sum in /data/*/*.sum; do md5sum < ${sum%.sum} | cmp -s - $sum || fail "to verify ${sum%.sum} at the end"; done
mount -o remount,ro / || fail "to remount"
e2fsck -fn /dev/vda > /tmp/fsck 2>&1 || fail "the file system check: $(tail -n 5 /tmp/fsck | xargs)"
! dmesg | grep -E 'I/O error|EXT4-fs error|is not a head' || fail "with kernel errors"
echo "finished $(ls /data/*/*.sum | wc -l)"
