# Runs in the guest: a ploop disk in a folder of the attached disk, which is changed until the power is cut. Each of its files has its sum in its name.
ln -s pstorage ploop
PATH=$PWD:$PATH
D=/data/disk/DiskDescriptor.xml
blkid /dev/vdc > /dev/null || mke2fs -q -t ext4 /dev/vdc
mkdir -p /data /old
mount /dev/vdc /data

create() { mkdir /data/disk && ploop init -s 200m -b 512 /data/disk/root.hds && sync; }

attach() { ploop mount -m /mnt $D; }

offline() { ploop umount $D && ploop "$@" $D && attach; }

# The file system is written to meanwhile, and nobody syncs that.
online() {
    dd if=/dev/urandom of=/mnt/unsynced bs=64k count=64 status=none &
    ploop "$@" $D && wait $!
}

add() { # NAME
    head -c $((RANDOM * 60 + 1)) /dev/urandom > /mnt/new && sync /mnt/new && mv /mnt/new "/mnt/file.$1.$(cksum < /mnt/new | tr ' ' -)" && sync /mnt
}

remove() { rm /mnt/file."$1".* && sync /mnt && online balloon discard; } # NAME

# Only the snapshot right below a mounted disk can be deleted without unmounting it.
delete() { # UUID
    if ploop snapshot-list -H -s -o current,uuid $D | grep -qxF "* $1"; then online snapshot-delete -u "$1"; else offline snapshot-delete -u "$1"; fi
}

copy() { rm -f /data/copy.hds && online copy -d /data/copy.hds -s && sync; }

# Prints what check finds and repairs. Afterwards nothing may be wrong, and a copy is whole or not there.
repair() {
    ploop check -s $D && ploop check -s -r $D 2> left && ! grep . left && { [ ! -e /data/copy.hds ] || ploop check -s -r /data/copy.hds; }
}

# A snapshot that was deleted stays in the list while several others stand on it.
snapshots() { ploop snapshot-list -H -s -o uuid $D | while read -r id; do grep -A3 -F "<GUID>$id" $D | grep -q Temporary || echo "$id"; done; }

# Prints the names of the files in a folder, and fails if one is damaged.
files() { # FOLDER
    local file
    for file in "$1"/file.*; do
        [ -e "$file" ] || continue
        [ "${file##*.}" = "$(cksum < "$file" | tr ' ' -)" ] || { echo "$file is damaged"; return 1; }
        file=${file%.*}
        echo "${file##*.}"
    done
}

# Checks the file system of a state and prints its files. The present state replays its journal first.
examine() { # UUID
    local device
    ploop mount -m /old -u "$1" $D > /dev/null && files /old && ploop umount -m /old && ploop mount -r -u "$1" $D > /dev/null || return
    device=$(ploop list | cut -d' ' -f1)
    e2fsck -fn "${device}p1" > fsck.log 2>&1 || { cat fsck.log; return 1; }
    ploop umount -d "$device"
}

. ./shell.sh
