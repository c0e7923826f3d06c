# root.sh RELEASE BINARY DIR SCENARIO... - run host.sh in a root directory of a Debian release.
# It needs its own mount and PID namespaces. The root is built once, in GUEST_STORE.
set -euo pipefail
release=$1 binary=$2 dir=$3
here=$(cd "$(dirname "$0")" && pwd)
mirror=http://deb.debian.org
packages=qemu-system-x86,qemu-block-extra,qemu-utils,ovmf,libvirt-daemon,libvirt-daemon-driver-qemu,libvirt-clients,jq
packages+=,linux-image-cloud-amd64,tiny-initramfs,busybox-static,syslinux,systemd-boot-efi,mtools,dosfstools
root=${GUEST_STORE:-$here/../../../.cache/guest}/hypervisor-$release-$(echo $packages | cksum | cut -d' ' -f1)

if [ ! -d "$root" ]; then
    rm -rf --one-file-system "$root.new"
    mkdir -p "$root.new"
    mmdebstrap --quiet --variant=apt --include=$packages --dpkgopt=path-exclude=/usr/share/{doc,man,locale}'/*' \
        "$release" "$root.new" "deb $mirror/debian $release main" "deb $mirror/debian-security $release-security main"
    mv "$root.new" "$root"
fi

new=$dir/root
mkdir "$new"
mount -t tmpfs tmpfs "$new"
mkdir "$new"/{upper,work}
mount -t overlay overlay -o "lowerdir=$root,upperdir=$new/upper,workdir=$new/work" "$new"
mount -t proc proc "$new/proc"
mount -t sysfs -o ro sysfs "$new/sys"
mount --bind "$dir" "$new/mnt"
cp "$binary" "$new/usr/bin/pstorage"
cp "$here"/{host.sh,disk.sh,init} "$new/opt"
unshare --net --uts chroot "$new" env -i PATH=/usr/sbin:/usr/bin bash /opt/host.sh "${@:4}"
