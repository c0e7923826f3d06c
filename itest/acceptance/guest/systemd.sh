# Runs in the guest: functions for a host with systemd and udev, on which pstorage is installed.
soon() { local n; for ((n = 0; n < 120; n++)); do ! "$@" > /dev/null 2>&1 || return 0; sleep 1; done; "$@"; }

# Systemd needs to be a first process. It shares the guest's devices, and its udev.
become() {
    local dir
    set -e
    mount -t cgroup2 none /sys/fs/cgroup
    mount --make-rshared /
    [ -e booted ] || tr -d - < /proc/sys/kernel/random/uuid | tee booted > /etc/machine-id
    # Under emulation each program takes seconds to start: leave out what no unit of the trial needs.
    for dir in /{etc,usr/lib}/systemd/system/{sysinit,sockets,timers,local-fs}.target.wants; do [ ! -d $dir ] || mount -t tmpfs tmpfs $dir; done
    rm -f /usr/lib/systemd/system-generators/systemd-* # each reload would run them
    mkdir -p /run/systemd/system/service.d
    printf '[Service]\nStandardOutput=append:/var/log/units\n' > /run/systemd/system/service.d/log.conf
    exec env -i container=guest /lib/systemd/systemd --unit=basic.target --show-status=no --log-target=console
}

on() { # COMMAND
    local first
    read -r first < "/proc/$systemd/task/$systemd/children"
    nsenter --target "$first" --all env PATH=/usr/local/bin:/usr/sbin:/usr/bin bash -ec "$1"
}

boot() { tar -C / --keep-directory-symlink --no-overwrite-dir -xf installed.tar && start_systemd; }

start_systemd() {
    unshare --pid --fork --mount-proc --cgroup bash -c "$(declare -f become); become" > systemd.log 2>&1 &
    systemd=$!
    soon on 'systemctl is-active basic.target'
}

# Udev opens a device that has appeared or changed, and the kernel connects none that is open.
with_volume() { # VOLUME COMMAND
    modprobe nbd && udevadm settle && nbd-client -N "$1" 127.0.0.1 /dev/nbd0 && eval "$2" && nbd-client -d /dev/nbd0
}

explain() { tail -n 40 systemd.log /var/log/units; }
