# A workload runs in a scratch directory. $DISK is its volume, and $MNT the mount point. It sets
# FILESYSTEM and defines these functions:
#
#   create   Initialize the data.
#   run N    Commit transactions from N on, and print the number of each once it is durable.
#   verify   Check all data, and print the number of the last transaction.

LAST=10000000

format() {
    case $FILESYSTEM in
    ext4) mkfs.ext4 -qF -b 4096 -O metadata_csum "$DISK" ;;
    xfs) mkfs.xfs -qf "$DISK" ;;
    esac
}

mount_disk() {
    case $FILESYSTEM in
    ext4) mount -o loop,errors=remount-ro "$DISK" "$MNT" ;;
    xfs) mount -o loop,nouuid "$DISK" "$MNT" ;; # a clone has the UUID of its parent
    esac
}

check_filesystem() {
    case $FILESYSTEM in
    ext4) e2fsck -fn "$DISK" ;;
    xfs) xfs_repair -nf "$DISK" ;;
    esac
}

# trim writes a file, and discards its blocks together with all other free space.
trim() {
    head -c 16M <(yes) >"$MNT/temporary"
    sync "$MNT/temporary"
    rm "$MNT/temporary"
    sync -f "$MNT"
    fstrim "$MNT"
}

