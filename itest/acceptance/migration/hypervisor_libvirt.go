package migration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/workload"
)

// libvirtScript runs libvirtd for the host $1, with its configuration and its socket in the folder
// $0. What libvirt keeps in fixed folders goes to file systems of the host's own. It needs its user
// even if guests run as root.
const libvirtScript = `set -e
hostname "$1"
cd "$0"
cp /etc/passwd /etc/group .
grep -q ^libvirt-qemu: passwd || echo libvirt-qemu:x:64055:64055::/:/bin/false >> passwd
grep -q ^libvirt-qemu: group || echo libvirt-qemu:x:64055: >> group
mkdir -p log
for dir in /run /var/lib /var/cache /sys/fs/cgroup; do mount -t tmpfs none $dir; done
mount --bind passwd /etc/passwd
mount --bind group /etc/group
mount --bind log /var/log
mount --bind hosts /etc/hosts
mount --bind . /etc/libvirt
echo "unix_sock_dir = \"$0\"
auth_unix_rw = \"none\"
host_uuid = \"$(cat /proc/sys/kernel/random/uuid)\"" > libvirtd.conf
libvirtd &
until virsh -c "qemu+unix:///system?socket=$0/libvirt-sock" version > /dev/null 2>&1; do kill -0 $!; sleep 0.2; done
echo ready
wait`

// libvirtQEMU is the part of qemu.conf that lets libvirt run in the namespaces of a trial.
const libvirtQEMU = `user = "root"
group = "root"
security_driver = "none"
stdio_handler = "file"
namespaces = []
cgroup_controllers = []
max_core = 0
`

// libvirtDomain passes guestMemory directly to QEMU, because libvirt rounds the size to whole MiB.
const libvirtDomain = `<domain type='qemu' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>%s</name>
  <memory unit='MiB'>256</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type><kernel>%s</kernel><initrd>%s</initrd><cmdline>%s</cmdline></os>
  <features><acpi/></features>
  <on_reboot>destroy</on_reboot>
  <devices>
%s
    <disk type='file'><driver name='qemu' type='raw'/><source file='%s'/><target dev='vdb' bus='virtio'/><readonly/></disk>
    <serial type='file'><source path='%s' append='on'/></serial>
    <serial type='file'><source path='%s' append='on'/></serial>
    <serial type='unix'><source mode='bind' path='/run/input'/></serial>
    <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
    <controller type='usb' model='none'/>
    <memballoon model='none'/>
  </devices>
  <qemu:commandline>
    <qemu:arg value='-m'/><qemu:arg value='size=` + guestMemory + `'/>
    <qemu:arg value='-object'/><qemu:arg value='memory-backend-ram,id=odd,size=` + guestMemory + `'/>
    <qemu:arg value='-machine'/><qemu:arg value='memory-backend=odd'/>
  </qemu:commandline>
</domain>
`

// libvirt is the hypervisor that has a libvirtd on each host.
type libvirt struct {
	g                  *guestFiles
	name               string                  // of the domain
	names              [2]string               // of the hosts
	enter              func(host int) []string // the beginning of a command line in the host's network
	qemuConf, etcHosts string
	daemons            [2]*cluster.Process // each ends with its guests; nil: it is not running
}

// newLibvirt describes the guest. That gets a copy of the kernel, as libvirt changes the owners of
// a guest's files.
func newLibvirt(ctx context.Context, g *guestFiles, name, disk string) (*libvirt, error) {
	if workload.Need("libvirtd", "virsh") != nil {
		return nil, errors.New("libvirt is missing: install libvirt-daemon, libvirt-daemon-driver-qemu and libvirt-clients")
	}
	l := &libvirt{g: g, name: name, names: [2]string{"host1", "host2"}, qemuConf: libvirtQEMU, etcHosts: "127.0.0.1 localhost\n"}
	domain := fmt.Sprintf(libvirtDomain, name, filepath.Join(g.dir, filepath.Base(g.kernel)), filepath.Join(g.dir, filepath.Base(g.initrd)),
		kernelArguments, disk, g.job(), g.console(), g.output())
	return l, errors.Join(exec.CommandContext(ctx, "cp", g.kernel, g.initrd, g.dir).Run(), os.WriteFile(l.domain(), []byte(domain), 0o644))
}

func (l *libvirt) domain() string      { return filepath.Join(l.g.dir, l.name+".xml") }
func (l *libvirt) dir(host int) string { return filepath.Join(l.g.dir, fmt.Sprint("libvirt", host+1)) }

func (l *libvirt) uri(host int) string {
	return "qemu+unix:///system?socket=" + filepath.Join(l.dir(host), "libvirt-sock")
}

// serve starts the daemon of a host, unless it runs.
func (l *libvirt) serve(ctx context.Context, host int) error {
	if l.daemons[host] != nil {
		return nil
	}
	dir, name := l.dir(host), l.names[host]
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "qemu.conf"), []byte(l.qemuConf), 0o644),
		os.WriteFile(filepath.Join(dir, "hosts"), []byte(l.etcHosts), 0o644)); err != nil {
		return err
	}
	line := append(l.enter(host), "unshare", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child", "sh", "-c", libvirtScript, dir, name)
	daemon, err := cluster.Start(ctx, "libvirtd", dir+".log", nil, line...)
	if err == nil {
		l.daemons[host] = daemon
	}
	return err
}

func (l *libvirt) virsh(ctx context.Context, host int, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "virsh", append([]string{"-c", l.uri(host)}, args...)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("virsh %s: %w: %s", args[0], err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

func (l *libvirt) input(host int) string {
	return fmt.Sprintf("/proc/%d/root/run/input", l.daemons[host].PID())
}

func (l *libvirt) start(ctx context.Context, host int) error {
	if err := l.serve(ctx, host); err != nil {
		return err
	}
	_, err := l.virsh(ctx, host, "create", l.domain())
	return err
}

// migrate needs --unsafe, as libvirt does not know that the mount is shared.
func (l *libvirt) migrate(ctx context.Context, from, to int) error {
	if err := l.serve(ctx, to); err != nil {
		return err
	}
	_, err := l.virsh(ctx, from, "migrate", "--live", "--unsafe", l.name, l.uri(to), "unix://"+filepath.Join(l.dir(to), "incoming"))
	return err
}

func (l *libvirt) awaitEnd(ctx context.Context, host int) error {
	return poll(ctx, func() (bool, error) {
		guests, err := l.virsh(ctx, host, "list", "--name")
		return guests == "", err
	})
}

func (l *libvirt) cut(host int) {
	if daemon := l.daemons[host]; daemon != nil {
		daemon.Kill()
		l.daemons[host] = nil
	}
}

func (l *libvirt) close() error {
	l.cut(0)
	l.cut(1)
	return nil
}
