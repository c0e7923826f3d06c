# Runs in the guest: ext4 on a ploop disk in a cluster at /ploop, and on a volume of it at /volume. Both are served by a process of the guest.
ln -s pstorage ploop
PATH=$PWD:$PATH

prepare() { # METADATA-SERVER
    local n
    mkdir -p /etc/pstorage/clusters/test /pstorage /ploop /volume && echo "$1" > /etc/pstorage/clusters/test/bs.list || return
    pstorage -c test targetd --nbd unix:/run/nbd --iscsi '' > targetd.log 2>&1 &
    pstorage -c test mount /pstorage && mkdir /pstorage/disk && ploop init -n -s 2g /pstorage/disk/root.hds &&
        ploop mount -m /ploop /pstorage/disk/DiskDescriptor.xml && pstorage -c test create v -s 2G || return
    for ((n = 0; n < 100; n++)); do [ -S /run/nbd ] || sleep 0.1; done
    pstorage nbd map v --server unix:/run/nbd && mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 /dev/pstorage/v && mount /dev/pstorage/v /volume
}

# Prints the KiB per second that fio has read and written.
rate() { # FOLDER OPTION...
    fio --name=job --filename="$1/data" --size=128M --direct=1 --ioengine=libaio --end_fsync=1 --minimal "${@:2}" > result || return
    IFS=';' read -ra field < result
    echo $((field[6] + field[47]))
}

. ./shell.sh
