package packages

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/workload"
)

const (
	guestHostTimeout = 90 * time.Minute
	guestDiskSize    = 1 << 30
	fstabDocs        = "docs/how-to/fstab.md"
	// commitsPerStep is how many commits precede each event.
	commitsPerStep = 10
)

// guestSettings begin the command line of the guest script.
var guestSettings = []string{"env", "GUEST_PACKAGES=systemd-sysv,dbus,ifupdown,procps,fdisk,lvm2,cryptsetup-bin,postgresql",
	"GUEST_DEBIAN=bookworm", "GUEST_MEMORY=1280", "GUEST_CPUS=1", "GUEST_CPU=qemu64", "GUEST_BOOT=tsc=reliable"}

// guestHost is a host of a cluster that has its own kernel and systemd (guest/host.sh). The other
// two hosts run natively. The cluster has no certificates, because emulated TLS is too slow.
type guestHost struct {
	*trial.Env
	net     *hosts.Net
	peers   []*cluster.Process
	enter   []string // the beginning of the guest's command line
	options []string // of the guest script

	shell     *cluster.Shell // nil before the first boot
	boots     int
	excused   int // the length of the console output in which units may fail
	committed int // the last commit that the database has acknowledged
}

func (j *runner) guestHost(ctx context.Context) (string, error) {
	if err := workload.Need("mmdebstrap", "qemu-system-x86_64", "qemu-img", "make"); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, guestHostTimeout)
	defer cancel()
	net, err := hosts.New(2)
	if err != nil {
		return "", err
	}
	g := &guestHost{Env: j.Env, net: net}
	defer g.close()
	err = doAll(ctx,
		step{"build", g.prepare},
		step{"start two hosts", g.startPeers},
		step{"install and join", g.install},
		step{"start the database", g.startDatabase},
		step{"reboot", g.reboot},
		step{"upgrade", g.upgrade},
		step{"cut the power", g.cutPower},
		step{"boot while the cluster is down", g.bootAlone},
		step{"power off", g.powerOff})
	return fmt.Sprintf("%d boots and an upgrade kept all %d commits", g.boots, g.committed), err
}

func (g *guestHost) close() {
	if g.shell != nil {
		g.shell.Kill()
	}
	for _, peer := range g.peers {
		peer.Kill()
	}
	g.net.Close()
}

func (g *guestHost) path(name string) string { return filepath.Join(g.Dir, name) }

// prepare builds the image and the packages, and creates the guest's disks and files.
func (g *guestHost) prepare(ctx context.Context) error {
	enter, err := g.net.Tap("tap0")
	g.enter, g.options = append(enter, guestSettings...), []string{"-t", trial.GuestCard, "-s", g.path("root.qcow2")}
	err = errors.Join(err, run(ctx, append(guestSettings, trial.GuestScript, "image")...))
	for _, version := range []string{first, next} {
		err = errors.Join(err, runMake(ctx, g.Dir, "packages", version))
		g.options = append(g.options, "-f", g.path("packages/pstorage_"+version+"-1_amd64.deb"))
	}
	for _, disk := range [][2]string{{"-n", "nvme"}, {"-d", "lvm"}, {"-d", "encrypted"}} {
		file := g.path(disk[1] + ".disk")
		err = errors.Join(err, os.WriteFile(file, nil, 0o600), os.Truncate(file, guestDiskSize))
		g.options = append(g.options, disk[0], file)
	}
	for _, file := range []string{"iscsid.conf", "multipath.conf", "fstab", "database.conf"} {
		g.options = append(g.options, "-f", g.path(file))
	}
	return errors.Join(err,
		trial.WriteRecommended("### Linux (open-iscsi)", g.path("iscsid.conf")),
		trial.WriteRecommended("### Linux multipath", g.path("multipath.conf")),
		trial.WriteExample(fstabDocs, "## Add the lines to fstab", g.path("fstab")),
		trial.WriteExample(fstabDocs, "## Make services wait for the mounts", g.path("database.conf")))
}

// peerScript sets up a host without systemd. Its daemons end with its process namespace.
const peerScript = `program=$1 first=$2 address=$3 join=-I
p() { "$program" -c pcs1 "$@" --insecure-network >&2; }
mkdir -p "$PSTORAGE_ROOT/etc/pstorage"
cd "$PSTORAGE_ROOT"
echo "$0" > etc/hostname
echo "$0" > etc/pstorage/host_id
[ "$address" = "$first" ] || join="-b $first"
p make-mds $join -a "$address" -r "$PWD/mds"
p mdsd -r "$PWD/mds" &
p make-cs -r "$PWD/cs"
p csd -r "$PWD/cs" &
echo ready
wait`

func (g *guestHost) startPeers(ctx context.Context) error {
	for i := range g.net.Len() {
		host, name := g.net.Host(i), fmt.Sprint("host", i+1)
		line := append(host.Enter(), "unshare", "--pid", "--kill-child", "--mount-proc", "bash", "-ec", peerScript,
			name, g.path("pstorage-"+next), g.net.Host(0).Address(), host.Address())
		peer, err := cluster.Start(ctx, name, g.path(name+".log"), []string{"PSTORAGE_ROOT=" + g.path(name)}, line...)
		if err != nil {
			return err
		}
		g.peers = append(g.peers, peer)
	}
	return nil
}

func (g *guestHost) do(ctx context.Context, commands ...string) error {
	return trial.DoAll(ctx, g.shell, commands...)
}

func (g *guestHost) boot(ctx context.Context) error {
	g.boots, g.excused = g.boots+1, 0
	shell, err := g.BootShell(ctx, g.enter, fmt.Sprint("boot", g.boots), "host.sh", g.options...)
	if err == nil {
		g.shell = shell
	}
	return err
}

// output returns a file that the guest has written since its last boot.
func (g *guestHost) output(name string) (string, error) {
	text, err := os.ReadFile(g.path(fmt.Sprint("boot", g.boots, "/", name)))
	return string(text), err
}

func (g *guestHost) install(ctx context.Context) error {
	if err := g.boot(ctx); err != nil {
		return err
	}
	_, address, _ := strings.Cut(strings.TrimSuffix(trial.GuestCard, "/24"), ",")
	return g.do(ctx, "install_package "+first, "join "+g.net.Host(0).Address()+" "+address)
}

func (g *guestHost) startDatabase(ctx context.Context) error {
	if err := g.do(ctx, "connect_lun", "map_volume", "stack_devices", "move_database"); err != nil {
		return err
	}
	return g.resume(ctx)
}

// resume checks the host and all commits so far, and continues to write.
func (g *guestHost) resume(ctx context.Context) error {
	if err := g.do(ctx, "is_healthy", fmt.Sprint("has_commits ", g.committed), "map_by_hand", "write"); err != nil {
		return err
	}
	return g.awaitCommits(ctx)
}

func (g *guestHost) awaitCommits(ctx context.Context) error {
	if err := g.readCommits(); err != nil {
		return err
	}
	want := g.committed + commitsPerStep
	return await(ctx, func() error {
		err := g.readCommits()
		if err == nil && g.committed < want {
			err = fmt.Errorf("the database has stopped after commit %d", g.committed)
		}
		return err
	})
}

func (g *guestHost) readCommits() error {
	text, err := g.output("code")
	for field := range strings.FieldsSeq(text) {
		number, _ := strconv.Atoi(field) // a power cut can truncate the last
		g.committed = max(g.committed, number)
	}
	return err
}

var (
	// failure matches what systemd and the kernel log when a unit or a write fails. One may fail on
	// a path of the LUN (sd), because multipath repeats it. udev's reads fail during an unmap.
	failure = regexp.MustCompile(`.*(Failed with result|Failed unmounting|Dependency failed|ordering cycle|` +
		`timed out\. |Timed out |EXT4-fs error|I/O error, dev (dm|nbd|nvme|vd).*WRITE).*`)
	// recovery matches what e2fsck and ext4 log after an unclean shutdown.
	recovery = regexp.MustCompile(`.*(recovering journal|recovery complete).*`)
)

// checkConsole fails if a pattern matches what the guest has logged since its last boot.
func (g *guestHost) checkConsole(pattern *regexp.Regexp) error {
	console, err := g.output("console")
	if lines := pattern.FindAllString(console[g.excused:], -1); lines != nil {
		return fmt.Errorf("boot %d has logged:\n%s", g.boots, strings.Join(lines, "\n"))
	}
	return err
}

// shutDown ends the guest with a verb of systemctl while the database is in use.
func (g *guestHost) shutDown(ctx context.Context, verb string) error {
	err := g.do(ctx, "systemctl --no-block "+verb)
	if err == nil {
		err = await(ctx, func() error {
			if !g.shell.Ended() {
				return errors.New("the guest has not shut down")
			}
			return nil
		})
	}
	return errors.Join(err, g.checkConsole(failure), g.readCommits())
}

func (g *guestHost) powerOff(ctx context.Context) error { return g.shutDown(ctx, "poweroff") }

func (g *guestHost) reboot(ctx context.Context) error {
	return inOrder(ctx, func(ctx context.Context) error { return g.shutDown(ctx, "reboot") }, g.boot, g.resume,
		func(context.Context) error { return g.checkConsole(recovery) })
}

func (g *guestHost) upgrade(ctx context.Context) error {
	if err := g.do(ctx, "upgrade "+next, "is_healthy"); err != nil {
		return err
	}
	return g.awaitCommits(ctx)
}

func (g *guestHost) cutPower(ctx context.Context) error {
	g.shell.Kill()
	if err := errors.Join(g.checkConsole(failure), g.readCommits()); err != nil {
		return err
	}
	return inOrder(ctx, g.boot, g.resume)
}

// bootAlone boots the guest while the other hosts are unreachable. Users must be able to log in,
// and the manual's one command must bring the database back when the cluster has returned.
func (g *guestHost) bootAlone(ctx context.Context) error {
	cut := func(context.Context) error {
		return errors.Join(g.net.Host(0).Cut(hosts.Both), g.net.Host(1).Cut(hosts.Both))
	}
	heal := func(ctx context.Context) error {
		err := errors.Join(g.do(ctx, "allows_logins"), g.net.Heal())
		if err == nil {
			err = g.do(ctx, "soon systemctl is-active srv-demo.mount", "systemctl start open-iscsi")
		}
		console, readErr := g.output("console")
		g.excused = len(console)
		return errors.Join(err, readErr)
	}
	return inOrder(ctx, g.powerOff, cut, g.boot, heal, g.resume)
}

// inOrder calls functions until one fails.
func inOrder(ctx context.Context, all ...func(context.Context) error) error {
	for _, do := range all {
		if err := do(ctx); err != nil {
			return err
		}
	}
	return nil
}
