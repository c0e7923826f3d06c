# Runs in the guest, in a script whose function "map" prints the device of a LUN: a file system and a database on LUN 1.
block=16000 # of 4 KiB, behind the file system

put() { echo $2 | dd of=$(map $1) bs=4096 seek=$block conv=sync,nocreat oflag=direct status=none; } # LUN WORD

has() { # LUN WORD
    local found
    found=$(dd if=$(map $1) bs=4096 skip=$block count=1 iflag=direct status=none | head -n 1) # Debian 11 has no /dev/fd here
    [ "$found" = $2 ] || { echo "found '$found'"; return 1; }
}

file() { printf "%016384d" $1 | dd of=/mnt/$1 conv=fsync bs=16k status=none; }
row() { sqlite3 /mnt/db "pragma synchronous = extra; insert into t values ($1, printf('%02000d', $1))"; }

# Repeats a numbered write, and logs how many microseconds each has taken.
repeat() { # file|row
    local n began
    for ((n = 1; ; n++)); do
        [ ! -e stop ] || return 0
        began=${EPOCHREALTIME/./}
        $1 $n || return
        echo $((${EPOCHREALTIME/./} - began)) >> waits
        echo $n >> $1s
        sleep 1
    done
}

begin() {
    mke2fs -q -t ext4 -b 4096 $(map 1) $block && mount -o errors=remount-ro $(map 1) /mnt &&
        sqlite3 /mnt/db 'create table t (n integer primary key, text)' || return
    repeat file &>> errors &
    filer=$!
    repeat row &>> errors &
    rower=$!
}

# Waits until both writers have completed another write.
works() {
    touch mark
    until [ files -nt mark -a rows -nt mark ]; do
        kill -0 $filer && kill -0 $rower || { cat errors; return 1; }
        sleep 0.5
    done
}

longest() { works && mv waits measured && sort -n measured | tail -n 1; } # since the last call

# Stops the writers, and reads back everything that was acknowledged.
verify() {
    touch stop
    wait $filer && wait $rower || { cat errors; return 1; }
    umount /mnt && e2fsck -fn $(map 1) > /dev/null 2>&1 && mount -o ro $(map 1) /mnt || return
    printf %016384d $(< files) > expected
    cat $(sed s,^,/mnt/, files) | cmp - expected &&
        [ "$(sqlite3 /mnt/db 'pragma integrity_check')" = ok ] &&
        sqlite3 /mnt/db "select n from t where text = printf('%02000d', n)" | cmp - rows &&
        ! dmesg | grep -E "error,? (on )?dev $(basename $(map 1))[, ]|EXT4-fs (error|warning)" &&
        echo "$(wc -l < files) files and $(wc -l < rows) transactions"
}
