# Runs in a guest that is migrated: writes files to its root file system, and names each when it is synced, until the host says a word on the third serial line.
# The file "sums" has what was named in earlier lives.
set -e
verify() {
    echo 3 > /proc/sys/vm/drop_caches
    [ ! -s sums ] || md5sum --quiet -c sums
}
verify
mkdir -p /load
exec 3< /dev/ttyS2
n=$(ls /load | wc -l)
until read -rt 0 <&3; do
    n=$((n + 1))
    sum=$(head -c 300K /dev/urandom | tee /load/$n | md5sum)
    sync /load/$n /load
    echo "${sum%-}/load/$n" >> sums
    echo "synced ${sum%-}/load/$n"
    head -c 1M /usr/bin/bash >> /scratch # not synced
    [ $((n % 8)) != 0 ] || { rm /scratch; sync; fstrim /; }
done
verify
sync
mount -o remount,ro /
echo "verified $(wc -l < sums)"
