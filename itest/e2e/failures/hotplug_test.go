//go:build e2e

package failures

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"pstorage/admin/views"
	"pstorage/cs/drive"
	"pstorage/cs/luks"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/loopdisk"
	"pstorage/itest/harness/nbd"
)

// plugTimeout catches a daemon that hangs. A disk serves after some seconds.
const plugTimeout = 2 * time.Minute

// plugHost is a host with hotplugd, which sees only the disks that are linked in its bay.
type plugHost struct {
	t                 *testing.T
	root, bay, mounts string
	daemon            *cluster.Process
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// plugCluster starts a cluster whose only chunk server is of tier 0. Those of hotplugd are of tier
// 1.
func plugCluster(t *testing.T) (*cluster.Cluster, context.Context) {
	t.Helper()
	ctx := eventually.Context(t)
	c, err := cluster.New(ctx, program, t.TempDir(), cluster.Options{Servers: 1})
	check(t, err)
	t.Cleanup(func() { check(t, c.Stop()) })
	return c, ctx
}

func newPlugHost(t *testing.T, c *cluster.Cluster, name, location string) *plugHost {
	t.Helper()
	root, err := filepath.EvalSymlinks(t.TempDir())
	check(t, err)
	h := &plugHost{t: t, root: root, bay: root + "/bay", mounts: root + "/mounts"}
	const list = "/etc/pstorage/clusters/" + cluster.Name + "/bs.list"
	servers, err := os.ReadFile(c.Dir + list)
	check(t, errors.Join(err, os.Mkdir(h.bay, 0o700), os.MkdirAll(filepath.Dir(root+list), 0o700)))
	for path, text := range map[string]string{
		list: string(servers), "/etc/pstorage/host_id": name, "/etc/pstorage/location": location,
		"/etc/pstorage/hotplug.config": fmt.Sprintf("ENABLE_HOTPLUG=yes\nHOTPLUG_CLUSTER=%s\nHOTPLUG_TIER=1\n"+
			"HOTPLUG_DEVICES=%s/*\nHOTPLUG_MOUNT_PATH=%s\nHOTPLUG_LOG_FILE=%s/events\n",
			cluster.Name, h.bay, h.mounts, root),
	} {
		check(t, os.WriteFile(root+path, []byte(text), 0o600))
	}
	return h
}

// start starts the daemon. It ends before the disks that the test has made so far.
func (h *plugHost) start() {
	h.t.Helper()
	daemon, err := cluster.Start(context.Background(), "hotplugd", h.root+"/log", []string{"PSTORAGE_ROOT=" + h.root}, program, "hotplugd")
	check(h.t, err)
	h.daemon = daemon
	h.t.Cleanup(func() {
		if !daemon.Ended() {
			_, err := daemon.Stop()
			check(h.t, err)
		}
		if log, _ := os.ReadFile(daemon.Log()); h.t.Failed() {
			h.t.Logf("%s", log)
		}
	})
}

// run runs a command on the host, and returns its output and exit code.
func (h *plugHost) run(args ...string) (string, int) {
	command := exec.Command(program, args...)
	command.Env = append(os.Environ(), "PSTORAGE_ROOT="+h.root)
	out, _ := command.CombinedOutput()
	return string(out), command.ProcessState.ExitCode()
}

// expect runs a command, and checks its exit code and that it has said some things.
func (h *plugHost) expect(line string, code int, said ...string) {
	h.t.Helper()
	out, got := h.run(strings.Fields(line)...)
	if got != code || slices.ContainsFunc(said, func(part string) bool { return !strings.Contains(out, part) }) {
		h.t.Fatalf("%s: exit %d, want %d and %q:\n%s", line, got, code, said, out)
	}
}

// awaitEvent waits for a line of HOTPLUG_LOG_FILE about a disk.
func (h *plugHost) awaitEvent(d *loopdisk.Disk, part string) {
	h.t.Helper()
	eventually.Succeeds(h.t, plugTimeout, func() error {
		text, err := os.ReadFile(h.root + "/events")
		for line := range strings.Lines(string(text)) {
			if strings.Contains(strings.ReplaceAll(line, "\n", " "), "disk="+d.Device+" ") && strings.Contains(line, part) {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("no event %q of %s", part, d.Device))
	})
}

// awaitReleased waits until nothing is left of the host's disks: no mount, no folder that could be
// written to, and no line in the list of its servers.
func (h *plugHost) awaitReleased() {
	h.t.Helper()
	eventually.Succeeds(h.t, plugTimeout, func() error {
		if left, err := os.ReadDir(h.mounts); err != nil || len(left) > 0 {
			return errors.Join(err, h.checkBarred(left))
		}
		return nil
	})
	if out, _ := h.run("-c", cluster.Name, "list-services"); strings.Contains(out, h.mounts) {
		h.t.Errorf("a server is still listed:\n%s", out)
	}
}

// checkBarred fails unless nothing is mounted at some mount points, and nothing can be written
// there. They stay if a process still used the disk.
func (h *plugHost) checkBarred(points []os.DirEntry) error {
	for _, point := range points {
		dir := filepath.Join(h.mounts, point.Name())
		if mounted, _, err := drive.MountState(dir); mounted || err != nil {
			return errors.Join(err, fmt.Errorf("%s is mounted", dir))
		}
		if err := unix.Access(dir, unix.W_OK); err == nil {
			return fmt.Errorf("%s can be written to", dir)
		}
		h.t.Cleanup(func() { _ = drive.RemoveMountPoint(dir) }) // the test's folder is not removed otherwise
	}
	return nil
}

// awaitServer waits for a chunk server of tier 1 that is active on a host.
func awaitServer(t *testing.T, c *cluster.Cluster, host string) (found views.CS) {
	t.Helper()
	eventually.State(t, c, plugTimeout, "a chunk server on "+host, func(s views.Status) bool {
		return slices.ContainsFunc(s.CS, func(server views.CS) bool {
			found = server
			return server.Host == host && server.Status == "active" && server.Tier == 1
		})
	})
	return found
}

// fillServer writes a volume whose only replica is on a chunk server, and returns a function that
// checks its content.
func fillServer(ctx context.Context, t *testing.T, c *cluster.Cluster, volume string) (verify func()) {
	t.Helper()
	_, err := c.Run(ctx, "create", volume, "-s", "4M", "--replicas", "1", "--tier", "1")
	check(t, err)
	data := make([]byte, 4<<20)
	blockdata.Fill(data, 1)
	client, err := nbd.Connect(c.NBD(volume))
	check(t, err)
	defer client.Close()
	check(t, errors.Join(client.Write(data, 0), client.Flush()))
	return func() {
		t.Helper()
		client, err := nbd.Connect(c.NBD(volume))
		check(t, err)
		defer client.Close()
		read := make([]byte, len(data))
		if check(t, client.Read(read, 0)); !bytes.Equal(read, data) {
			t.Errorf("%s has other data", volume)
		}
	}
}

// writeMeanwhile writes and flushes a volume that has a replica on each of two servers. The
// function that it returns ends that, and fails the test if a request has failed.
func writeMeanwhile(ctx context.Context, t *testing.T, c *cluster.Cluster) (stop func()) {
	t.Helper()
	_, err := c.Run(ctx, "create", "busy", "-s", "4M", "--replicas", "2:1", "--tier", "1")
	check(t, err)
	client, err := nbd.Connect(c.NBD("busy"))
	check(t, err)
	write := func() error { return errors.Join(client.Write(bytes.Repeat([]byte{1}, 4096), 0), client.Flush()) }
	check(t, write())
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		defer client.Close()
		var err error
		for err == nil && ctx.Err() == nil {
			err = write()
		}
		done <- err
	}()
	return func() {
		t.Helper()
		cancel()
		check(t, <-done)
	}
}

func TestADiskIsPluggedPulledReturnedAndMovedWithItsData(t *testing.T) {
	t.Parallel()
	c, ctx := plugCluster(t)
	one, two := newPlugHost(t, c, "one", "0.0.1"), newPlugHost(t, c, "two", "0.0.2")
	disk := loopdisk.New(t)
	one.start()
	two.start()
	disk.Plug(one.bay)
	first := awaitServer(t, c, "one")
	verify := fillServer(ctx, t, c, "v")
	eventually.State(t, c, plugTimeout, "the replica on the new disk", func(s views.Status) bool { return s.CS[0].Replicas == 0 && s.CS[1].Replicas == 1 })

	stop := writeMeanwhile(ctx, t, c)
	disk.Pull()
	one.awaitReleased()
	stop()
	disk.Plug(one.bay)
	verify()

	// The disk goes while the daemon is down, is full, and comes to another host.
	disk.Shell(`fallocate -l 1G ` + first.Folder + `/../ballast || cat /dev/zero >>` + first.Folder + `/../ballast || sync -f ` + first.Folder)
	one.daemon.Kill()
	disk.Pull()
	one.start()
	one.awaitReleased()
	disk.Plug(two.bay)
	two.awaitEvent(disk, "did not unmount it") // on a shared shelf, the first host could still write to it
	two.expect("-c "+cluster.Name+" disk add --take-over --yes "+disk.Device, 0, "pstorage-hotplugd can now mount")
	if moved := awaitServer(t, c, "two"); moved.ID != first.ID || moved.Location != "0.0.2" {
		t.Errorf("%+v has become %+v", first, moved)
	}
	verify()
	if state, err := c.State(ctx); err != nil || len(state.CS) != 2 {
		t.Errorf("%+v, %v: want no other new server", state.CS, err)
	}
	_, err := c.Targets.Stop() // while it has its chunk servers
	check(t, err)
}

func TestHotplugdLeavesAloneWhatIsNotItsOwn(t *testing.T) {
	t.Parallel()
	c, _ := plugCluster(t)
	h, scratch := newPlugHost(t, c, "one", "0.0.1"), t.TempDir()
	namesake, _ := plugCluster(t)
	labelled := `mkfs.ext4 -q -E lazy_itable_init=0 -L pstorage-hotplug "$DISK"; mount "$DISK" ` + scratch + `; %s; umount ` + scratch +
		"; rmdir " + scratch + "; mkdir " + scratch // ends the copies of the mount in other tests' namespaces
	reasons := map[*loopdisk.Disk]string{}
	for script, reason := range map[string]string{
		`mkfs.ext4 -q -L photos "$DISK"`:                 "photos",
		`echo 'type=83' | sfdisk -q "$DISK"`:             "partition 1",
		`echo secret | dd of="$DISK" bs=1M seek=2`:       "unrecognized data",
		fmt.Sprintf(labelled, "touch "+scratch+"/diary"): "diary",
		fmt.Sprintf(labelled, makeCS(namesake, scratch)): "a different cluster",
		`echo "BAY none swap" >` + h.root + "/etc/fstab": "it is listed in",
	} {
		disk := loopdisk.New(t).Plug(h.bay)
		disk.Shell(strings.ReplaceAll(script, "BAY", disk.Device) + `; sync "$DISK"`)
		reasons[disk] = reason
	}
	unselected, mounted := loopdisk.New(t).Plug(""), loopdisk.New(t).Plug(h.bay)
	mounted.Shell(`mkfs.ext4 -q "$DISK"; mount "$DISK" ` + scratch)
	before := map[*loopdisk.Disk]string{unselected: unselected.Fingerprint()}
	for disk := range reasons {
		before[disk] = disk.Fingerprint()
	}
	if out, code := h.run("hotplugd", "--dry-run"); code != 0 || strings.Count(out, " leave ") != len(reasons)+1 {
		t.Errorf("exit %d:\n%s", code, out)
	}
	h.start()
	for disk, reason := range reasons {
		h.awaitEvent(disk, "ignoring the disk")
		h.awaitEvent(disk, reason)
	}
	for disk, was := range before {
		if disk.Shell(`sync "$DISK"`); disk.Fingerprint() != was || len(disk.Mounts()) > 0 {
			t.Errorf("the disk with %q was changed, or is mounted", reasons[disk])
		}
	}
	h.expect("hotplugd", 5, "in use by another process")
}

func TestAHotplugDiskThatTheHostsKeyDoesNotOpenIsReported(t *testing.T) {
	t.Parallel()
	if err := luks.CheckProgram(); err != nil {
		t.Skip(err)
	}
	c, ctx := plugCluster(t)
	h := newPlugHost(t, c, "one", "0.0.1")
	disk := loopdisk.New(t).Plug(h.bay)
	check(t, luks.Device{Path: disk.Device, UUID: uuid.NewString()}.Format(ctx, luks.Ring{}.Next(cluster.Name)[0], drive.HotplugName))
	key := h.root + "/etc/pstorage/clusters/" + cluster.Name + "/disk.key"
	check(t, os.WriteFile(key, luks.Ring{}.Next(cluster.Name).Encode(), 0o600))
	h.start()
	await := func(reason string) {
		eventually.State(t, c, plugTimeout, reason, func(s views.Status) bool {
			all := fmt.Sprint(s.Conditions)
			return strings.Contains(all, disk.Device) && strings.Contains(all, reason) && !strings.Contains(all, "hushed")
		})
	}
	await("does not open it")
	check(t, os.WriteFile(key, []byte("command echo hushed >&2; false\n"), 0o600))
	await("the key command failed")
}

func TestTheKeyOfALockedHotplugDiskIsNotDiscarded(t *testing.T) {
	t.Parallel()
	if err := luks.CheckProgram(); err != nil {
		t.Skip(err)
	}
	c, ctx := plugCluster(t)
	h := newPlugHost(t, c, "one", "0.0.1")
	disk, keys := loopdisk.New(t).Plug(h.bay), luks.Ring{}.Next(cluster.Name)
	check(t, luks.Device{Path: disk.Device, UUID: uuid.NewString()}.Format(ctx, keys[0], drive.HotplugName))
	key := h.root + "/etc/pstorage/clusters/" + cluster.Name + "/disk.key"
	check(t, os.WriteFile(key, keys.Encode(), 0o600))
	check(t, os.WriteFile(h.root+"/other", luks.Ring{}.Next(cluster.Name).Encode(), 0o600))
	command := "-c " + cluster.Name + " disk-key "
	h.expect(command+"rotate --export "+h.root+"/2", 0, disk.Device+" was not rotated")
	h.expect(command+"prune", 5, disk.Device+" still needs generation 1")
	h.expect(command+"import --force "+h.root+"/other", 5, disk.Device+" still needs generation 1")
	config := h.root + "/etc/pstorage/hotplug.config"
	disk.Shell("echo HOTPLUG_TYPO=1 >>" + config)
	h.expect(command+"prune", 1, "HOTPLUG_TYPO: unknown parameter")
	disk.Shell("sed -i -e /TYPO/d -e s/=yes/=no/ " + config)
	h.expect(command+"prune", 5, disk.Device+" still needs generation 1")
	check(t, os.WriteFile(key, []byte("command cat "+h.root+"/2\n"), 0o600))
	h.expect(command+"prune", 5, disk.Device+" still needs generation 1")
	for _, readable := range []int64{loopdisk.Size - 4096, 0} {
		check(t, os.Truncate(disk.File, readable)) // the device keeps its size, and reads beyond the file fail
		// The reason depends on whether wipefs still finds the header.
		if out, code := h.run(strings.Fields(command + "prune")...); code == 0 || !strings.Contains(out, disk.Device) {
			t.Fatalf("with %d readable bytes, prune exits with %d:\n%s", readable, code, out)
		}
	}
	disk.Pull()
	h.expect(command+"prune", 5, "delete the other lines in the key service")
}

// makeCS returns the command that makes a chunk server of a cluster on a mounted disk.
func makeCS(c *cluster.Cluster, mount string) string {
	return fmt.Sprintf("PSTORAGE_ROOT=%s %s -c %s make-cs -r %s/cs", c.Dir, program, cluster.Name, mount)
}

func TestAnInterruptedDiskServesOnceTheClusterIsBack(t *testing.T) {
	t.Parallel()
	c, ctx := plugCluster(t)
	h := newPlugHost(t, c, "one", "0.0.1")
	disk := loopdisk.New(t)
	disk.Shell(`printf 'label: gpt\nname=pstorage-hotplug-unfinished\n' | sfdisk -q "$FILE"; head -c 1M /dev/urandom | dd of="$FILE" conv=notrunc bs=1M seek=2`)
	disk.Shell("echo HOTPLUG_FILESYSTEM=xfs >>" + h.root + "/etc/pstorage/hotplug.config")
	c.MDS[0].Kill()
	disk.Plug(h.bay)
	h.start()
	h.awaitEvent(disk, "disk mounted")
	h.daemon.Kill()
	h.start()
	check(t, c.StartMDS(ctx, 0))
	awaitServer(t, c, "one")

	// A copy of the disk would be the same server a second time.
	twin := loopdisk.New(t)
	disk.Shell(fmt.Sprintf(`fsfreeze -f %s; cp --sparse=always "$FILE" %s; fsfreeze -u %[1]s`, disk.Mounts()[0], twin.File))
	h.awaitEvent(twin.Plug(h.bay), "it is a copy")
}

func TestHotplugdDoesNotChooseBetweenADiskAndItsClone(t *testing.T) {
	t.Parallel()
	c, _ := plugCluster(t)
	h := newPlugHost(t, c, "one", "0.0.1")
	disk, clone := loopdisk.New(t), loopdisk.New(t)
	disk.Shell(`mkfs.ext4 -q -L pstorage-hotplug "$FILE"; cp --sparse=always "$FILE" ` + clone.File)
	disk.Plug(h.bay)
	clone.Plug(h.bay)
	h.expect("hotplugd --dry-run", 0, disk.Device+" has the same UUID", clone.Device+" has the same UUID")
	h.start()
	eventually.State(t, c, plugTimeout, "a report of the clone", func(s views.Status) bool {
		return strings.Contains(fmt.Sprint(s.Conditions), "has the same UUID")
	})
	clone.Pull()
	awaitServer(t, c, "one")
}

func TestADiskThatWasSetUpByHandIsServedWhereItIsMounted(t *testing.T) {
	t.Parallel()
	c, _ := plugCluster(t)
	h, dir := newPlugHost(t, c, "one", "0.0.1"), t.TempDir()
	disk := loopdisk.New(t).Plug(h.bay)
	disk.Shell(`mkfs.ext4 -q -L pstorage-hotplug "$DISK"; mount "$DISK" ` + dir)
	h.expect("-c "+cluster.Name+" make-cs -t 1 -r "+dir+"/cs", 0)
	h.start()
	if server := awaitServer(t, c, "one"); server.Folder != dir+"/cs" {
		t.Errorf("it is served in %s", server.Folder)
	}
	disk.Pull()
	h.awaitEvent(disk, "disk released")
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 || len(disk.Mounts()) > 0 {
		t.Errorf("%v, %v, mounted at %q", left, err, disk.Mounts())
	}
}

func TestPreparingAsksAsMuchAsThereIsToLose(t *testing.T) {
	t.Parallel()
	c, _ := plugCluster(t)
	h := newPlugHost(t, c, "one", "0.0.1")
	disk, dir := loopdisk.New(t).Plug(""), h.root+"/hdd1"
	prepare, empty := "prepare-drive "+disk.Device, disk.Fingerprint()
	h.expect(prepare, 5, "has nothing", "ALL data on "+disk.Device+" will be destroyed", "use -y")
	h.expect(prepare+" -y --filesystem vfat", 2)
	h.expect(prepare+" -y --mount "+h.root, 5, "not empty")
	if disk.Fingerprint() != empty {
		t.Error("a disk was changed, and refused")
	}
	h.expect(prepare+" -y --ssd --noboot", 0, "Zeroing out", "Formatting "+disk.Device+"p1", "Done!", "UUID=")
	h.expect(prepare+" -y", 5, `partition 1 "pstorage": ext4`, "use --force")
	h.expect(prepare+"p1 --force", 2, "a partition of "+disk.Device)
	h.expect(prepare+" --force --mount "+dir, 0)
	disk.Shell(`grep -q "^UUID=$(blkid -p -o value -s UUID "$DISK"p1) ` + dir + ` ext4 " ` + h.root + "/etc/fstab")
	h.expect(prepare+" --force", 5, "is mounted at "+dir)

	// The commands that are advised work as they are printed.
	ssd := h.root + "/my ssd"
	_, code := h.run("prepare-drive", loopdisk.New(t).Plug("").Device, "-y", "--filesystem", "xfs", "--mount", ssd)
	out, advised := h.run("-c", cluster.Name, "advise-configuration", "--cs", dir, "--ssd", ssd)
	_, commands, _ := strings.Cut(out, "How to set up the node:\n")
	if code != 0 || advised != 0 || strings.Contains(out, "warning") {
		t.Fatalf("exit %d and %d:\n%s", code, advised, out)
	}
	if out := disk.Shell(fmt.Sprintf("export PSTORAGE_ROOT=%s PATH=%s:$PATH\n%s", h.root, filepath.Dir(program), commands)); strings.Contains(out, "warning") {
		t.Error(out)
	}
	h.expect("-c "+cluster.Name+" configure-cs -r "+dir+"/data", 0, "has a write journal")
	h.expect("-c "+cluster.Name+" make-cs -S -r "+dir+"/second", 0, "is on the same disk as "+dir, "checksums")
	disk.Shell("fsfreeze -f " + dir + "; fsfreeze -u " + dir) // empties the journal, even if another namespace keeps the mount
	disk.Plug("")
	h.expect("prepare-drive -y "+disk.Device, 5, `with chunk server 1026 of cluster "test"`, "chunk server 1027", "fstab refers to this disk")
}
