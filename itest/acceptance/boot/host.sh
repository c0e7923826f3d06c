# host.sh SCENARIO [FIRMWARE] - start a cluster and libvirt, and run a scenario. root.sh calls it.
set -euE -o pipefail
trap 'echo "line $LINENO has failed: $BASH_COMMAND"; tail -qn 3 targetd.log console /var/log/libvirt/qemu/*.log' ERR
cd /mnt
scenario=$1 firmware=${2:-seabios}
export LIBVIRT_DEFAULT_URI=qemu:///system
volume=nbd://127.0.0.1/v

p() { pstorage -c test -b 127.0.0.1 "$@"; }

soon() {
    local end=$((SECONDS + 180))
    while ((SECONDS < end)); do ! "$@" > /dev/null 2>&1 || return 0; sleep 0.3; done
    "$@"
}

start_targetd() {
    pstorage -c test -b 127.0.0.1 targetd >> targetd.log 2>&1 &
    targetd=$!
    soon p vhost exports
}

crash_targetd() {
    kill -9 $targetd
    wait $targetd || true
    start_targetd
}

start_cluster() {
    busybox ip link set lo up
    hostname hypervisor
    echo 127.0.0.1 localhost hypervisor > /etc/hosts
    pstorage -c test make-mds -I -a 127.0.0.1 -r /mnt/mds
    p mdsd -r /mnt/mds > mdsd.log 2>&1 &
    p make-cs -r /mnt/cs
    p csd -r /mnt/cs > csd.log 2>&1 &
    p set-attr / replicas=1
    start_targetd
    p create v -s 128M
}

start_libvirt() {
    grep -q ^libvirt-qemu: /etc/passwd || echo libvirt-qemu:x:64055:64055::/:/bin/false >> /etc/passwd
    grep -q ^libvirt-qemu: /etc/group || echo libvirt-qemu:x:64055: >> /etc/group
    echo 'auth_unix_rw = "none"' > /etc/libvirt/libvirtd.conf
    printf '%s\n' {user,group}' = "root"' 'security_driver = "none"' 'stdio_handler = "file"' \
        {namespaces,cgroup_controllers}' = []' 'max_core = 0' > /etc/libvirt/qemu.conf
    libvirtd > libvirtd.log 2>&1 &
    soon virsh version
}

boot() { # DISK [MEMORY_BACKING]
    local machine=pc loader=
    if [ "$firmware" = ovmf ]; then
        machine=q35
        loader="<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>"
    fi
    qemu-img convert -n --target-is-zero -f raw -O raw image $volume
    start_libvirt
    cat > guest.xml <<EOF
<domain type='qemu'>
  <name>guest</name>
  <maxMemory slots='16' unit='GiB'>4</maxMemory>
  ${2:-}
  <vcpu>2</vcpu>
  <cpu><numa><cell cpus='0-1' memory='384' unit='MiB'/></numa></cpu>
  <os><type arch='x86_64' machine='$machine'>hvm</type>$loader<boot dev='hd'/></os>
  <features><acpi/></features>
  <on_reboot>destroy</on_reboot>
  <devices>
    $1
    <serial type='file'><source path='/mnt/console'/></serial>
    <controller type='usb' model='none'/>
    <memballoon model='none'/>
  </devices>
</domain>
EOF
    virsh create guest.xml
    await_rounds
    qemu-img convert -f raw -O raw $volume result
    cmp -n 1M result pattern 97M
}

await_rounds() { soon grep -q "^round $(($(grep -ac ^round console || true) + 3))," console; }

boot_network() { # PROTOCOL NAME
    boot "<disk type='network'><driver name='qemu' type='raw' discard='unmap'/><target dev='vda' bus='virtio'/>
      <source protocol='$1' name='$2'><host name='127.0.0.1'/></source></disk>"
}

boot_vhost() { # OPTION...
    p vhost export v --json "$@" > export.json
    boot "$(jq -r .libvirt_disk export.json)" "$(jq -r .libvirt_memory export.json)"
}

is_connected() { p vhost exports --json | jq -e '.[0].connections == 1'; }

# survive_crashes kills targetd under a running guest, and under a paused one.
survive_crashes() {
    crash_targetd
    await_rounds
    virsh suspend guest
    crash_targetd
    soon is_connected
    virsh resume guest
    await_rounds
}

scenario_nbd() { boot_network nbd v; }

scenario_iscsi() { boot_network iscsi iqn.2014-04.com.pstorage:v/1; }

scenario_vhost() {
    boot_vhost
    survive_crashes
}

# The guest prefers the added memory for its buffers.
scenario_dimms() {
    boot_vhost --memory-slots
    echo "<memory model='dimm'><target><size unit='MiB'>128</size><node>0</node></target></memory>" > dimm.xml
    for _ in {1..12}; do virsh attach-device guest dimm.xml; done
    soon grep -E 'MemTotal: +1[89][0-9]{5} kB' console
    survive_crashes
}

scenario_libblkio() {
    local options
    options=driver=virtio-blk-vhost-user,cache.direct=on,path=$(p vhost export v --json | jq -r .socket)
    qemu-img convert -n -t none -f raw image --target-image-opts "$options"
    qemu-img compare -f raw -F raw image $volume
    qemu-io -n --image-opts "$options" -c 'write -P 1 0 4k' -c 'write -P 2 4k 64M' -c flush -c 'read -P 2 4k 64M' \
        -c 'write -z 4k 1M' -c 'read -P 0 4k 1M' -c 'discard 1M 1M' -c 'read -P 1 0 4k'
}

dpkg-query -W -f '${Package} ${Version}\n' qemu-system-x86 libvirt-daemon seabios ovmf 'libiscsi*' 'libblk*' |
    awk '$2 && !/libblkid/ { printf "%s, ", $0 }' > versions
bash /opt/disk.sh /mnt/image
head -c 1M /dev/urandom | tee pattern >> image
start_cluster
"scenario_$scenario"
if grep -E 'vhost: (request|queue|connection failed)' targetd.log; then exit 1; fi
