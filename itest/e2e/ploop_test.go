//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	initiator "pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/mounts"
	"pstorage/itest/harness/nbd"
	"pstorage/ploop/descriptor"
)

// ploopLab is a folder with ploop disks, which are mounted in a mount namespace of their own.
type ploopLab struct {
	t         *testing.T
	dir       string
	namespace *mounts.Namespace
}

func newPloopLab(t *testing.T) *ploopLab {
	t.Helper()
	need(t, "mkfs.ext4", "mkfs.xfs")
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		t.Skip("needs loop devices")
	}
	namespace, err := mounts.New()
	if errors.Is(err, mounts.ErrUnavailable) {
		t.Skip(err)
	}
	must(t, err)
	l := &ploopLab{t, t.TempDir(), namespace}
	must(t, os.Mkdir(filepath.Join(l.dir, "disk"), 0o755))
	must(t, os.Mkdir(filepath.Join(l.dir, "mnt"), 0o755))
	must(t, os.Mkdir(filepath.Join(l.dir, "old"), 0o755))
	must(t, os.Symlink(binary, filepath.Join(l.dir, "ploop")))
	must(t, os.Symlink(binary, filepath.Join(l.dir, "mount.ploop")))
	t.Cleanup(l.close)
	return l
}

// served is what a disk's record says about its server.
type served struct{ Connection, Server int }

func (l *ploopLab) servers() (all []served) {
	l.t.Helper()
	records, err := filepath.Glob(filepath.Join(l.dir, "run/pstorage/ploop/*/record.json"))
	must(l.t, err)
	for _, name := range records {
		var s served
		b, err := os.ReadFile(name)
		must(l.t, err)
		must(l.t, json.Unmarshal(b, &s))
		all = append(all, s)
	}
	return all
}

// abort ends the FUSE connection. That of a dead server has ended, and another test may have
// its number.
func (s served) abort() error {
	if errors.Is(syscall.Kill(s.Server, 0), syscall.ESRCH) {
		return nil
	}
	return mounts.AbortConnection(strconv.Itoa(s.Connection))
}

// close aborts the remaining connections, so that no process waits for a hung server.
func (l *ploopLab) close() {
	for _, s := range l.servers() {
		if err := s.abort(); err != nil {
			l.t.Error(err)
		}
	}
	if err := l.namespace.Close(); err != nil {
		l.t.Error(err)
	}
}

// run runs a shell script in the lab's folder.
func (l *ploopLab) run(script string) string {
	l.t.Helper()
	stuck := time.AfterFunc(30*time.Second, func() {
		for _, s := range l.servers() {
			_ = s.abort()
		}
	})
	defer stuck.Stop()
	out, err := l.namespace.Run(newContext(l.t), l.dir, "export PSTORAGE_ROOT=$PWD PSTORAGE_PLOOP_DRIVER=loop D=disk/DiskDescriptor.xml; set -e; "+script)
	must(l.t, err)
	return out
}

// With real processes and the host's kernel: the file system of a disk in a file is used, while
// snapshots are taken and the disk grows.
func TestDisksInFilesAreMounted(t *testing.T) {
	t.Parallel()
	l := newPloopLab(t)
	for _, kind := range []string{"ext4", "xfs"} {
		got := l.run(`
			./ploop init -s 400m -t ` + kind + ` disk/root.hds
			./ploop mount -m mnt $D >/dev/null
			echo one >mnt/file
			./ploop snapshot -u 11111111-0000-0000-0000-000000000000 $D >/dev/null
			echo two >mnt/file
			./ploop tsnapshot -u 22222222-0000-0000-0000-000000000000 -c backup -m old $D >/dev/null
			echo three >mnt/file
			cat mnt/file old/file
			./ploop list -a | wc -l
			! ./ploop snapshot-delete -u 22222222-0000-0000-0000-000000000000 $D 2>/dev/null
			umount old
			./ploop snapshot-delete -u 22222222-0000-0000-0000-000000000000 $D >/dev/null
			./ploop snapshot-list -H $D | wc -l
			cat mnt/file
			./ploop copy -s $D | ./ploop copy -d copy.hds
			./ploop balloon change -s 100m -m mnt
			./ploop balloon show $D | grep -q ' 104857600 bytes'
			./ploop umount -m mnt
			mkdir copied && mv copy.hds copied/root.hds
			./ploop mount -m mnt copied/root.hds >/dev/null
			cat mnt/file
			umount mnt
			./ploop restore-descriptor copied copied/root.hds
			./ploop balloon discard --automount copied/DiskDescriptor.xml >/dev/null
			rm -r copied
			./ploop resize -s 600m $D
			./ploop snapshot-switch -u 11111111-0000-0000-0000-000000000000 $D >/dev/null
			./mount.ploop $D mnt -o rw,noatime >/dev/null
			./mount.ploop $D mnt -o rw,noatime # as a second mount -a does
			./mount.ploop $D mnt -o ro,remount
			test ! -w mnt/file
			cat mnt/file
			umount mnt
			rm disk/*`)
		if got != "three\ntwo\n2\n2\nthree\nthree\none\n" {
			t.Errorf("%s: %q", kind, got)
		}
	}
}

// With real processes: the server of a mounted disk is killed. What was synced is there afterwards.
func TestAMountedDiskSurvivesItsServer(t *testing.T) {
	t.Parallel()
	l := newPloopLab(t)
	l.run(`
		./ploop init -s 400m disk/root.hds
		./ploop mount -m mnt $D
		dd if=/dev/urandom of=mnt/deleted bs=1M count=50 conv=fsync 2>/dev/null
		rm mnt/deleted
		./ploop balloon discard $D
		[ $(du -m disk/root.hds | cut -f1) -lt 50 ]
		dd if=/dev/urandom of=mnt/synced bs=1M count=20 conv=fsync 2>/dev/null
		cksum <mnt/synced >sum
		cp mnt/synced mnt/other`)
	servers := l.servers()
	if len(servers) != 1 {
		t.Fatalf("%d servers", len(servers))
	}
	must(t, syscall.Kill(servers[0].Server, syscall.SIGKILL))
	got := l.run(`
		umount mnt 2>/dev/null || umount -l mnt
		while [ -n "$(./ploop list)" ]; do sleep 0.1; done
		./ploop check $D >/dev/null 2>&1
		./ploop mount -F -m mnt $D >/dev/null
		cksum <mnt/synced | cmp - sum && echo same
		./ploop umount $D`)
	if !strings.HasSuffix(got, "same\n") {
		t.Error(got)
	}
}

// A ploop disk in a mount of a cluster is served over NBD and iSCSI too, with its snapshots, by one
// process at a time.
func TestFrontEndsServeDisksInACluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 2})
	h := newMountHost(t, c)
	at := cluster.Local(h.ns.Enter()...)
	run := func(args ...string) error {
		_, err := c.RunAt(newContext(t), at, args...)
		return err
	}
	connect := func(export string) *nbd.Client {
		t.Helper()
		client, err := nbd.Connect(c.NBD(export))
		must(t, err)
		return client
	}
	const monday = "11111111-0000-0000-0000-000000000000"
	h.wants("mkdir vm && echo done", "done")
	disk, one, two := h.dir+"/vm/DiskDescriptor.xml", bytes.Repeat([]byte{1}, 4096), bytes.Repeat([]byte{2}, 4096)
	must(t, run("ploop", "init", "-s", "64m", "-t", "none", h.dir+"/vm/root.hds"))
	now := connect("vm/DiskDescriptor.xml")
	must(t, errors.Join(now.Write(one, 0), now.Flush()))
	if _, err := nbd.Connect(c.NBD("vm/root.hds")); err == nil {
		t.Error("the image of a disk in use is served")
	}
	must(t, now.Close())
	must(t, run("ploop", "snapshot", "-u", monday, disk))
	now = connect("vm/DiskDescriptor.xml")
	must(t, now.Write(two, 0))
	must(t, run("nbd", "export", "vm/DiskDescriptor.xml@"+monday, "--as", "old"))
	old := connect("old")
	for client, want := range map[*nbd.Client][]byte{now: two, old: one} {
		got := make([]byte, 4096)
		if err := client.Read(got, 0); err != nil || !bytes.Equal(got, want) {
			t.Errorf("read %d, %v, want %d", got[0], err, want[0])
		}
		must(t, client.Close())
	}
	must(t, run("ploop", "snapshot-delete", "-u", monday, disk))

	address := portal(t, "127.0.0.1")
	must(t, run("iscsi", "create", "-n", "disk", "-a", address))
	must(t, run("iscsi", "lun-add", "-t", "disk", "-l", "1", "--disk", disk))
	must(t, run("ploop", "resize", "-s", "123m", disk))
	must(t, hasText(command(t, c, "iscsi", "list", "-t", "disk"), " 123M"))
	must(t, run("iscsi", "start", "-t", "disk", "--wait", "1m"))
	s, err := initiator.Login(newContext(t), address, initiator.Options{Initiator: otherName, Target: "iqn.2014-04.com.pstorage:disk"})
	must(t, err)
	defer s.Close()
	if got, err := s.DoWhenReady(1, initiator.Read16(0, 8), nil, 4096); err != nil || !bytes.Equal(got, two) {
		t.Errorf("read %d bytes over iSCSI, %v", len(got), err)
	}

	// The initiator stays logged in, and keeps its cache, while its LUN is offline.
	must(t, run("iscsi", "lun-set", "-t", "disk", "-l", "1", "--offline"))
	must(t, run("ploop", "snapshot", "-u", monday, disk))
	for command, id := range map[string]string{"snapshot-rollback": monday, "snapshot-delete": string(descriptor.Top)} {
		if err := run("ploop", command, "-u", id, disk); err == nil || !strings.Contains(err.Error(), "as LUN 1 of target") {
			t.Errorf("%s of a LUN's disk: %v", command, err)
		}
	}
}
