# libvirt.sh BINARY FOLDER - libvirt's storage pools with ploop volumes. It runs in namespaces of its own, in which libvirt's folders are empty.
set -euE
trap 'echo "line $LINENO has failed: $BASH_COMMAND"' ERR
cd "$2"
mkdir bin local cluster mnt
ln -s "$1" bin/ploop
ln -s "$1" bin/pstorage
export PATH=$PWD/bin:$PATH LIBVIRT_DEFAULT_URI=storage:///system LIBVIRT_DRIVER_DIR=$PWD/drivers
mkdir drivers
ln -s /usr/lib/*/libvirt/connection-driver/libvirt_driver_storage.so drivers # no other one is loaded
ip link set lo up
for dir in /run /var/lib /var/log /var/cache; do mount -t tmpfs tmpfs $dir; done
mkdir etc work
mount -t overlay overlay -o lowerdir=/etc,upperdir=etc,workdir=work /etc
mkdir -p /etc/libvirt
printf 'auth_unix_rw = "none"\nauth_unix_ro = "none"\n' > /etc/libvirt/libvirtd.conf

soon() { local n; for ((n = 0; n < 600; n++)); do ! "$@" > /dev/null 2>&1 || return 0; sleep 0.1; done; "$@"; }
has_file() { ploop mount -m mnt "$1/DiskDescriptor.xml" && cmp mnt/file expected && ploop umount -m mnt; } # FOLDER
create() { # POOL VOLUME
    echo "<volume type='ploop'><name>$2</name><capacity unit='M'>200</capacity><target><format type='ploop'/></target></volume>" > volume.xml
    virsh vol-create "$1" volume.xml
}

pstorage up --data data --iscsi '' > ways 2> up.log &
libvirtd > libvirtd.log 2>&1 &
soon grep -qx ready ways
pstorage mount cluster
rm cluster/demo
soon virsh pool-list
head -c 3M /dev/urandom > expected

for pool in local cluster; do
    virsh pool-create-as $pool dir --target "$PWD/$pool"
    create $pool one
    ploop mount -m mnt $pool/one/DiskDescriptor.xml
    cp expected mnt/file
    ploop umount -m mnt

    virsh vol-clone --pool $pool one two
    virsh vol-resize --pool $pool two 400M
    virsh pool-refresh $pool
    virsh vol-dumpxml --pool $pool two | grep "<volume type='ploop'>"
    [ "$(ploop info $pool/two/DiskDescriptor.xml | awk '/1k-blocks/ { print $2 }')" -gt 300000 ]
    has_file $pool/two

    create $pool three
    virsh vol-download --pool $pool two image
    virsh vol-upload --pool $pool three image
    soon grep -q "<Disk_size>$((400 << 11))<" $pool/three/DiskDescriptor.xml
    has_file $pool/three

    for volume in one two three; do soon virsh vol-delete --pool $pool $volume; done
    ls -R $pool | awk 'NR > 1 { print; left = 1 } END { exit left }'
    virsh pool-destroy $pool
done
umount cluster
