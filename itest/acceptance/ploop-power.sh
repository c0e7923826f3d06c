# Functions for the trial ploop-power, which runs in a folder and a mount namespace of its own. A ploop disk lies on the file system at data, and is
# mounted at mnt. Each of its files has its sum in its name.
export PATH=$PWD:$PATH PSTORAGE_ROOT=$PWD
D=$PWD/data/disk/DiskDescriptor.xml

create() { # BINARY
    ln -s "$1" ploop && mkdir data mnt old && truncate -s 4G drive && mkfs.xfs -q drive && mount -o loop drive data &&
        mkdir data/disk && ploop init -s 200m -b 512 data/disk/root.hds && sync -f data
}

# Stops the file system in the middle of a command, as a power cut does: it loses all that was not synced, and takes nothing more. Prints whether
# the command had ended before.
cut_power() { # SECONDS COMMAND...
    rm -f result
    { "${@:2}" > said 2>&1; echo $? > result; } &
    sleep "$1"
    [ ! -s result ] || [ "$(cat result)" = 0 ] || { cat said; return 1; }
    [ -s result ] && echo done || echo interrupted
    xfs_io -x -c shutdown data
    wait
    unmount && mount -o loop drive data
}

unmount() {
    local n
    umount -q mnt old
    for ((n = 0; n < 300; n++)); do ! umount data 2> /dev/null || return 0; sleep 0.1; done # the disk's server has it until it has ended
    umount data
}

attach() { ploop mount -m mnt $D; }

offline() { ploop umount $D && ploop "$@" $D && attach; }

# The file system is written to meanwhile, and nobody syncs that.
online() {
    dd if=/dev/urandom of=mnt/unsynced bs=64k count=64 status=none &
    ploop "$@" $D || { wait; return 1; }
    wait $!
}

add() { # NAME
    head -c $((RANDOM * 60 + 1)) /dev/urandom > mnt/new && sync mnt/new && mv mnt/new "mnt/file.$1.$(cksum < mnt/new | tr ' ' -)" && sync mnt
}

remove() { rm mnt/file."$1".* && sync mnt && online balloon discard; } # NAME

# Only the snapshot right below a mounted disk can be deleted without unmounting it.
delete() { # UUID
    if ploop snapshot-list -H -s -o current,uuid $D | grep -qxF "* $1"; then online snapshot-delete -u "$1"; else offline snapshot-delete -u "$1"; fi
}

# A mounted ext4 grows only for who has the capability CAP_SYS_RESOURCE.
grow() { # SIZE
    if ((0x$(sed -n 's/^CapEff:\s*//p' /proc/self/status) >> 24 & 1)); then online resize -s "$1"; else offline resize -s "$1"; fi
}

copy() { rm -f data/copy.hds && online copy -d data/copy.hds -s && sync -f data; }

# Prints what check finds and repairs. Afterwards nothing may be wrong, and a copy is whole or not there.
repair() {
    ploop check -s $D && ploop check -s -r $D 2> left && ! grep . left && { [ ! -e data/copy.hds ] || ploop check -s -r data/copy.hds; }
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
    ploop mount -m old -u "$1" $D > /dev/null && files old && ploop umount -m old && ploop mount -r -u "$1" $D > /dev/null || return
    device=$(ploop list | cut -d' ' -f1)
    e2fsck -fn "${device}p1" > fsck.log 2>&1 || { cat fsck.log; return 1; }
    ploop umount -d "$device"
}
