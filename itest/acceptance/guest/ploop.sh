# Runs in the guest: ploop disks in local files as devices of the kernel's NBD client, and as loop devices.
set -eu
trap 'echo "line $LINENO has failed: $BASH_COMMAND"' ERR
ln -s pstorage ploop
PATH=$PWD:$PATH
mkdir /srv/disk /srv/mnt /srv/old
cd /srv
D=/srv/disk/DiskDescriptor.xml
monday=11111111-0000-0000-0000-000000000000

soon() { local n; for ((n = 0; n < 300; n++)); do ! "$@" || return 0; sleep 0.1; done; false; }
exits() { local code=0; "${@:2}" || code=$?; [ $code = "$1" ]; } # CODE COMMAND...
device() { ploop list | cut -d' ' -f1; }
processes() { grep -la '^@pstorage' /proc/[0-9]*/cmdline 2> /dev/null | cut -d/ -f3; }
nothing_left() { [ -z "$(ploop list)$(processes)$(cat /sys/block/nbd*/pid /sys/block/loop*/loop/offset 2> /dev/null)" ]; }
server() { sed 's/.*"server":\([0-9]*\).*/\1/' /run/pstorage/ploop/*/record.json; }
megabytes() { df -m --output=size mnt | tail -n 1; }

ploop init -s 200m disk/root.hds

# A file system, a snapshot, more room, and space that is given back.
ploop mount -m mnt $D
[ "$(device)" = /dev/nbd0 ]
[ "$(cat /sys/block/nbd0/queue/write_cache)" = 'write back' ]
exits 37 ploop mount $D
head -c 20M /dev/urandom > mnt/data
sum=$(cksum < mnt/data)
ploop tsnapshot -u $monday -c backup -m old $D
echo changed >> mnt/data
[ "$(cksum < old/data)" = "$sum" ]
exits 1 touch old/new
umount old
ploop snapshot-delete -u $monday $D
truncate -s 20M mnt/data
ploop resize -s 400m $D
[ "$(megabytes)" -gt 300 ]
dd if=/dev/urandom of=mnt/deleted bs=1M count=30 conv=fsync status=none
rm mnt/deleted
ploop balloon discard $D
[ "$(du -m disk/root.hds | cut -f1)" -lt 45 ]
ploop umount -m mnt
soon nothing_left

# It shrinks, and ends with the umount of the host.
ploop resize -s 150m $D
ploop mount -F -m mnt $D
[ "$(megabytes)" -lt 150 ]
[ "$(cksum < mnt/data)" = "$sum" ]
umount mnt
ploop check -r $D 2> findings
[ ! -s findings ]
soon nothing_left

# A device of choice, without a mount.
ploop mount -d /dev/nbd5 $D
e2fsck -fn /dev/nbd5p1
ploop umount -d /dev/nbd5
soon nothing_left

# Requests wait for a slow server, longer than the kernel would by itself.
ploop mount -m mnt $D
kill -STOP "$(server)"
dd if=/dev/zero of=mnt/slow bs=4k count=1 conv=fsync status=none &
sleep 35
kill -CONT "$(server)"
wait $!

# They fail when it dies, and what was synced is there afterwards.
kill -STOP "$(server)"
dd if=/dev/zero of=mnt/lost bs=4k count=1 conv=fsync status=none &
sleep 1
kill -KILL "$(server)"
exits 1 wait $!
umount mnt
soon nothing_left
ploop mount -F -m mnt $D
[ "$(cksum < mnt/data)" = "$sum" ]
[ -s mnt/slow ]
ploop umount $D

# A kernel without the client.
soon nothing_left
soon rmmod nbd
echo 'install nbd false' > /etc/modprobe.d/no-nbd.conf
ploop mount -m mnt $D
[ "$(device)" = /dev/loop0 ]
[ "$(cksum < mnt/data)" = "$sum" ]
ploop umount $D
soon nothing_left
