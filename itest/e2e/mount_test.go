//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/mounts"
)

// mountHost is a host that mounts a cluster.
type mountHost struct {
	t   *testing.T
	c   *cluster.Cluster
	ns  *mounts.Namespace
	dir string
}

func newMountHost(t *testing.T, c *cluster.Cluster) *mountHost {
	t.Helper()
	ns, err := mounts.New()
	if errors.Is(err, mounts.ErrUnavailable) {
		t.Skip(err)
	}
	must(t, err)
	t.Cleanup(func() {
		if err := ns.Close(); err != nil {
			t.Error(err)
		}
	})
	h := &mountHost{t, c, ns, t.TempDir()}
	h.mount()
	return h
}

func (h *mountHost) mount() {
	h.t.Helper()
	at := cluster.Local(h.ns.Enter()...)
	if _, err := h.c.RunAt(newContext(h.t), at, "mount", h.dir); err != nil {
		h.t.Fatal(err)
	}
}

// run runs a shell script in the mount.
func (h *mountHost) run(script string) (string, error) {
	return h.ns.Run(newContext(h.t), h.dir, script)
}

// wants fails the test unless a script prints what it should.
func (h *mountHost) wants(script, want string) {
	h.t.Helper()
	if got, err := h.run(script); err != nil || strings.TrimSpace(got) != want {
		h.t.Errorf("%s: %q, %v, want %q", script, got, err, want)
	}
}

// Hypervisors keep disks as files of a mount. The same disks are volumes for everybody else.
func TestDisksAreFilesOfAMount(t *testing.T) {
	t.Parallel()
	need(t, "qemu-img", "qemu-io")
	c := newCluster(t, cluster.Options{Servers: 2})
	h := newMountHost(t, c)
	h.wants("mkdir vm && cd vm && qemu-img create -f qcow2 a.qcow2 64M >/dev/null && qemu-io -t none -c 'write -P 7 1M 3M' a.qcow2 >/dev/null &&"+
		" qemu-img check a.qcow2 | head -n 1 && qemu-img convert -t none -T none a.qcow2 b.raw && qemu-img compare a.qcow2 b.raw && stat -c %s b.raw",
		"No errors were found on the image.\nImages are identical.\n67108864")
	h.wants("echo '<domain/>' >vm/a.xml && mv vm/a.xml vm/b.xml && cat vm/b.xml && ls vm", "<domain/>\na.qcow2\nb.raw\nb.xml")
	disk := filepath.Join(t.TempDir(), "disk")
	h.wants("cp vm/b.raw "+disk+" && qemu-img compare -f raw -F raw "+disk+" "+c.NBD("vm/b.raw"), "Images are identical.")
	command(t, c, "rename", "vm/b.raw", "vm/c.raw") // the front end still holds it
}

// What was synced outlives the process that serves a mount, and a snapshot shows it as it was.
func TestMountOutlivesItsProcess(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 2})
	h := newMountHost(t, c)
	h.wants("head -c 300000 /dev/urandom >a && cksum <a >sum && sync a sum && echo done", "done")
	if _, err := c.Run(newContext(t), "snapshot", "create", "a", "--name", "monday"); err != nil {
		t.Fatal(err)
	}
	h.wants("exec 3<a; kill -9 $(cat .pstorage.info/process); while ls >/dev/null 2>&1; do :; done; cat <&3 2>&1; ls . 2>&1; true",
		"cat: -: Transport endpoint is not connected\nls: cannot open directory '.': Transport endpoint is not connected")
	h.mount()
	h.wants("cksum <a | cmp - sum && ls .snapshots && : >a && cksum <.snapshots/a@monday | cmp - sum && echo same", "a@monday\nsame")
	h.wants("cd / && umount "+h.dir+" && ls -A "+h.dir, "")
	h.mount()
	for _, step := range [][2]string{{"remount,ro,lazytime", "refused"}, {"remount,rw,allow_other", "created"}} {
		_, err := c.RunAt(newContext(t), cluster.Local(h.ns.Enter()...), "mount", "-o", step[0], h.dir)
		must(t, err)
		h.wants("touch b 2>/dev/null && echo created || echo refused", step[1])
	}
	// Whoever waits for a process that hangs is released.
	h.wants("p=$(cat .pstorage.info/process); kill -STOP $p; (cat a >/dev/null 2>&1; echo $?) & cd /; umount -f "+h.dir+" 2>/dev/null;"+
		" wait; umount "+h.dir+" 2>/dev/null; kill -CONT $p; ls -A "+h.dir, "1")
}

// A disk that one host uses is refused to others, until that host has closed it.
func TestSecondHostIsRefusedADiskInUse(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 2})
	one, other := newMountHost(t, c), newMountHost(t, c)
	one.wants("mkdir vm && truncate -s 1M vm/disk && echo done", "done")
	write := "dd if=/dev/zero of=vm/disk bs=4096 count=1 conv=notrunc,fsync 2>&1"
	user, err := os.OpenFile(one.ns.Path(one.dir)+"/vm/disk", os.O_RDWR, 0)
	must(t, err)
	_, err = user.WriteAt([]byte("used"), 5000)
	must(t, err)
	must(t, user.Sync())
	// A QEMU that waits for a guest from the first host may open its disk, and sees what that has
	// flushed.
	other.wants("sh -c 'head -c 5004 <>vm/disk | tail -c 4' qemu -incoming defer", "used")
	other.wants(write+" | grep -o 'Device or resource busy'", "Device or resource busy")
	must(t, user.Close())
	other.wants(write+" | grep -c copied && head -c 5004 vm/disk | tail -c 4", "1\nused")

	// The length of a disk is never old: QEMU asks for it once, when a guest arrives.
	one.wants("stat -c %s vm/disk", "1048576")
	other.wants("truncate -s 2M vm/disk && echo done", "done")
	one.wants("stat -c %s vm/disk", "2097152")
}

// Attributes are set by paths in a mount, and df tells what the cluster can still take.
func TestAMountTellsAboutItsCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 2})
	h := newMountHost(t, c)
	link := filepath.Join(t.TempDir(), "private")
	h.wants("mkdir vm && truncate -s 1M vm/disk && ln -s $PWD/vm "+link+" && cat .pstorage.info/cluster", cluster.Name)
	for _, step := range []struct{ command, want string }{
		{"set-attr " + h.dir + "/vm/disk replicas=2:2", "File: '" + h.dir + "/vm/disk'"},
		{"set-attr -R " + link + " replicas=1", "File: '" + link + "'"},
		{"get-attr -p /vm/disk", "replicas=1:1"},
	} {
		out, err := c.RunAt(newContext(t), cluster.Local(h.ns.Enter()...), strings.Fields(step.command)...)
		if err != nil || !strings.Contains(out, step.want) {
			t.Errorf("%s: %v, %s", step.command, err, out)
		}
	}
	var disk, mount unix.Statfs_t
	must(t, errors.Join(unix.Statfs(c.Dir, &disk), unix.Statfs(h.ns.Path(h.dir), &mount)))
	// Two replicas share one disk, of which other tests take more or less meanwhile.
	if free, raw := int64(mount.Bavail)*mount.Bsize, int64(disk.Bavail)*disk.Bsize; free < raw/8 || free > raw*3/4 || mount.Bavail > mount.Blocks {
		t.Errorf("the mount has %d bytes free, in %d of %d blocks, and the disk %d", free, mount.Bavail, mount.Blocks, raw)
	}
	// Its host can shut down while the cluster is away.
	c.MDS[0].Kill()
	h.wants("cd / && umount "+h.dir+" && ls -A "+h.dir+" && echo done", "done")
}

// The kernel caches names, and pages for sendfile. Neither may hide what another host has done.
func TestTheKernelsCachesFollowAnotherHost(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 2})
	one, other := newMountHost(t, c), newMountHost(t, c)
	here := func(name string) string { return filepath.Join(one.ns.Path(one.dir), name) }
	there := func(name string) string { return filepath.Join(other.ns.Path(other.dir), name) }
	for _, version := range []string{"1", "2", "3"} {
		must(t, errors.Join(os.WriteFile(here("new"), []byte(version), 0o600), os.Rename(here("new"), here("config"))))
		if got, err := os.ReadFile(there("config")); err != nil || string(got) != version {
			t.Errorf("version %s: %q, %v", version, got, err)
		}
	}
	must(t, errors.Join(os.Remove(here("config")), os.WriteFile(there("config"), []byte("created again"), 0o600)))

	writer, err := os.Create(here("disk"))
	must(t, err)
	defer writer.Close()
	must(t, errors.Join(writer.Truncate(mib), writer.Sync()))
	reader, err := os.Open(there("disk"))
	must(t, err)
	defer reader.Close()
	for _, want := range []string{"old", "new"} {
		_, err = writer.WriteAt([]byte(want), 0)
		must(t, errors.Join(err, writer.Sync()))
		eventually.Succeeds(t, time.Minute, func() error {
			if got := sendfile(t, reader, len(want)); got != want {
				return fmt.Errorf("sendfile gives %q, want %q", got, want)
			}
			return nil
		})
	}
}

// sendfile returns the beginning of a file as sendfile(2) delivers it.
func sendfile(t *testing.T, f *os.File, length int) string {
	t.Helper()
	r, w, err := os.Pipe()
	must(t, err)
	defer r.Close()
	_, err = unix.Sendfile(int(w.Fd()), int(f.Fd()), new(int64), length)
	must(t, errors.Join(err, w.Close()))
	data, err := io.ReadAll(r)
	must(t, err)
	return string(data)
}
