# disk.sh IMAGE - create a disk of 96 MiB that boots the script init with both firmwares.
set -euo pipefail
image=$1
kernel=$(ls /lib/modules)
arguments='console=ttyS0 quiet panic=-1 mitigations=off no_timer_check cryptomgr.notests memhp_default_state=online_movable'

cd "$(mktemp -d)"
mkdir -p tree/{bin,dev,proc,modules} disk/{EFI/BOOT,loader/entries}
install /opt/init tree
install /bin/busybox tree/bin
n=10
for module in $(modprobe -S "$kernel" -a --show-depends virtio_pci virtio_blk | awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
    case $module in *.xz) busybox xzcat "$module" ;; *) cat "$module" ;; esac > tree/modules/$((n++)).ko
done
(cd tree && find . | busybox cpio -o -H newc) > disk/initrd

cp "/boot/vmlinuz-$kernel" disk/kernel
echo "default kernel initrd=initrd $arguments" > disk/syslinux.cfg
printf 'linux /kernel\ninitrd /initrd\noptions %s\n' "$arguments" > disk/loader/entries/linux.conf
cp /usr/lib/systemd/boot/efi/systemd-bootx64.efi disk/EFI/BOOT/BOOTX64.EFI
truncate -s 40M disk/EFI/BOOT/BOOTX64.EFI # like a unified kernel image, which OVMF reads in one request

mkfs.vfat -C "$image" $((96 << 10))
mcopy -s -i "$image" disk/* ::
syslinux --install "$image"
