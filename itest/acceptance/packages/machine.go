package packages

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
)

const (
	// commandTimeout limits each command on a machine, and each wait for a condition.
	commandTimeout = 4 * time.Minute
	// powerOffTimeout is how long a machine may take to shut down.
	powerOffTimeout = time.Minute
)

// debianPackages are in the root besides a minimal system. Debian's rpm runs the rpm's scriptlets.
const debianPackages = "systemd,systemd-sysv,dbus,procps,man-db,bash-completion,rpm,fdisk,e2fsprogs,xfsprogs"

// makeRoot installs Debian in a folder. mmdebstrap mounts this machine's /proc and /sys there, so
// it gets a mount namespace of its own.
func makeRoot(ctx context.Context, dir string) error {
	return run(ctx, "unshare", "--mount", "--propagation", "private", "mmdebstrap", "--quiet", "--variant=minbase", "--include="+debianPackages,
		// Each copy gets an identity of its own. Without the empty file, its first boot would
		// enable all units.
		`--customize-hook=rm -f "$1/etc/machine-id" "$1/var/lib/dbus/machine-id" "$1/etc/hostname"; touch "$1/etc/machine-id"`,
		"bookworm", dir, "deb http://deb.debian.org/debian bookworm main")
}

func run(ctx context.Context, line ...string) error {
	if out, err := exec.CommandContext(ctx, line[0], line[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(line, " "), err, out)
	}
	return nil
}

// bootScript runs systemd-nspawn in a control group of its own, which it removes afterwards.
// Without systemd on this machine, nothing else would keep the containers' groups apart.
const bootScript = `group=pstorage-judge-$$
trees=$(findmnt -rn -o TARGET,FSTYPE,OPTIONS | awk '$2 == "cgroup2" || $3 ~ /name=systemd/ { print $1 }')
(
    for tree in $trees; do mkdir "$tree/$group" && echo $BASHPID >"$tree/$group/cgroup.procs" || exit; done
    exec systemd-nspawn --quiet --register=no --keep-unit --console=passive --link-journal=no --resolv-conf=off \
        --capability=CAP_NET_ADMIN --directory "$1" --hostname "$2" --bind-ro "$3:/packages" "${@:4}" --boot
) &
echo $! >"$1.pid"
wait $!
for tree in $trees; do find "$tree/$group" -depth -type d -delete; done
`

// machine is a container with a root of its own, in which systemd runs.
type machine struct {
	name, root string
	packages   string // the folder that it has as /packages
	net        *hosts.Host
	disks      []string // loop devices

	boot *exec.Cmd // nil: it is off
	init int       // process id of its systemd
}

func (m *machine) powerOn(ctx context.Context) error {
	line := append(m.net.Enter(), "unshare", "--mount", "--propagation", "private", "bash", "-c", bootScript, "boot", m.root, m.name, m.packages)
	line = append(line, m.diskOptions()...)
	log, err := os.Create(m.root + ".log")
	if err != nil {
		return err
	}
	defer log.Close()
	boot := exec.Command(line[0], line[1:]...)
	boot.Stdout, boot.Stderr = log, log
	boot.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C is for the trial, which cleans up
	if err := boot.Start(); err != nil {
		return err
	}
	m.boot = boot
	return await(ctx, func() (err error) {
		if m.init, err = m.findInit(); err == nil {
			_, err = m.run(ctx, "systemctl is-active multi-user.target")
		}
		return err
	})
}

// findInit returns the child of systemd-nspawn, once that runs in the container's root.
func (m *machine) findInit() (int, error) {
	nspawn, err := os.ReadFile(m.root + ".pid")
	if err != nil {
		return 0, err
	}
	children, err := os.ReadFile(fmt.Sprintf("/proc/%[1]s/task/%[1]s/children", strings.TrimSpace(string(nspawn))))
	child := strings.TrimSpace(string(children))
	if name, _ := os.ReadFile("/proc/" + child + "/comm"); err != nil || string(name) != "systemd\n" {
		return 0, fmt.Errorf("%s does not boot: see %s.log", m.name, m.root)
	}
	return strconv.Atoi(child)
}

// powerOff shuts the machine down in order.
func (m *machine) powerOff() error {
	if m.boot == nil {
		return nil
	}
	const sigPowerOff = syscall.Signal(38) // SIGRTMIN+4
	boot, init := m.boot, m.init
	m.boot, m.init = nil, 0
	if init == 0 {
		return errors.Join(syscall.Kill(-boot.Process.Pid, syscall.SIGKILL), boot.Wait())
	}
	kill := time.AfterFunc(powerOffTimeout, func() { _ = syscall.Kill(init, syscall.SIGKILL) })
	err := errors.Join(syscall.Kill(init, sigPowerOff), boot.Wait(), os.Remove(m.root+".pid"))
	if !kill.Stop() {
		return fmt.Errorf("%s had not shut down after %v", m.name, powerOffTimeout)
	}
	return err
}

// crash kills all processes of the machine at once.
func (m *machine) crash() error {
	boot, init := m.boot, m.init
	m.boot, m.init = nil, 0
	if err := syscall.Kill(init, syscall.SIGKILL); err != nil {
		return err
	}
	_ = boot.Wait() // it reports the signal
	return os.Remove(m.root + ".pid")
}

// run runs lines of a shell as root, and returns what they print. The first that fails ends them.
func (m *machine) run(ctx context.Context, lines string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	const helpers = `p() { pstorage -c pcs1 "$@"; }
exits() { local want=$1 got=0; shift; "$@" || got=$?; [ $got = $want ] || { echo "$*: exit code $got, not $want"; return 1; }; }
trap 'echo "line $LINENO has failed: $BASH_COMMAND" >&2' ERR
`
	command := exec.CommandContext(ctx, "nsenter", "--target", strconv.Itoa(m.init), "--all", "bash", "-Eec", helpers+lines)
	command.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin", "HOME=/root", "DEBIAN_FRONTEND=noninteractive"}
	command.WaitDelay = time.Second
	out, err := command.CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("on %s: %w\n%s\n%s", m.name, err, lines, out)
	}
	return string(out), nil
}

// path returns where a file of the machine is on this one.
func (m *machine) path(name string) string { return filepath.Join(m.root, name) }

// await calls f until it succeeds, and returns its last error if it does not in time.
func await(ctx context.Context, f func() error) error {
	return eventually.Within(ctx, commandTimeout, 500*time.Millisecond, func(context.Context) error { return f() })
}
