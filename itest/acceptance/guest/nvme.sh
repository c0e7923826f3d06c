# Runs in each of two guests that have paths through three hosts to the namespaces of a subsystem.
. ./database.sh

connect() { # HOST ROUTER PORTAL [OPTION...]
    ip route add default via "$2"
    mkdir -p /etc/nvme
    echo "$1" > /etc/nvme/hostnqn
    cat /proc/sys/kernel/random/uuid > /etc/nvme/hostid
    echo 'OPTIONS:="nowatch"' > /etc/udev/rules.d/99-nowatch.rules # probing a disk after each command is slow to emulate
    udevadm control --reload
    modprobe nvme_tcp && nvme connect-all -t tcp -a "$3" -s 4420 --ctrl-loss-tmo -1 "${@:4}"
}

versions() { echo "Linux $(uname -r)$(dpkg-query -Wf ', ${Package} ${Version}' nvme-cli sqlite3)"; }

map() { # NAMESPACE
    local disk
    for disk in /sys/class/nvme-subsystem/*/nvme*n*; do
        [ "$(< $disk/nsid)" != $1 ] || echo /dev/${disk##*/}
    done
}

# Prints the portal and the states of each path to a namespace.
states() {
    local path
    for path in /sys/class/nvme/nvme*/nvme*c*n*; do
        echo "$(< $path/../address) $(< $path/../state) $(< $path/ana_state)"
    done 2> /dev/null
}

# Waits until the kernel has all six paths, of which only those through the owner are optimized.
settled() { # PORTAL
    local end=$((SECONDS + 90))
    until states | awk -v own="traddr=$1," '$2 == "live" && $3 == (index($1, own) ? "optimized" : "inaccessible") { n++ } END { exit n != 6 }'; do
        [ $SECONDS -lt $end ] || { states; return 1; }
        sleep 1
    done
}

# Writes new data with commands of the largest size, and reads it back.
large() { # NAMESPACE
    head -c 4M /dev/urandom > large &&
        timeout 120 dd if=large of=$(map $1) bs=1M conv=nocreat oflag=direct status=none &&
        has_large $1
}

has_large() { dd if=$(map $1) bs=1M count=4 iflag=direct status=none | cmp - large; } # NAMESPACE

# Reserves a namespace as "write exclusive".
reserve() { nvme resv-register $(map $1) -n $1 --nrkey=$2 && nvme resv-acquire $(map $1) -n $1 --crkey=$2 --rtype=1; } # NAMESPACE KEY

. ./shell.sh
