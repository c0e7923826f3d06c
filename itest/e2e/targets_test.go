//go:build e2e

package e2e

import (
	"bytes"
	encoding "encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	initiator "pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/ports"
)

// iscsiHost is a host that targets are registered on. It has a root folder and a target daemon of
// its own.
type iscsiHost struct {
	t       *testing.T
	root    string
	mds     string
	daemon  *cluster.Process
	machine string // the host's identity; empty: this machine's name
}

// command returns a pstorage command that runs on the host.
func (h *iscsiHost) command(args ...string) *exec.Cmd {
	command := exec.CommandContext(newContext(h.t), binary, append([]string{"-b", h.mds, "--timeout", "60s"}, args...)...)
	command.Env = append(os.Environ(), "PSTORAGE_ROOT="+h.root)
	return command
}

// run runs a pstorage-iscsi command on the host.
func (h *iscsiHost) run(input string, args ...string) answer {
	h.t.Helper()
	command := h.command(append([]string{"iscsi"}, args...)...)
	command.Stdin = strings.NewReader(input)
	var out, errs bytes.Buffer
	command.Stdout, command.Stderr = &out, &errs
	err := command.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		h.t.Fatal(err)
	}
	return answer{command.ProcessState.ExitCode(), out.String(), errs.String()}
}

// must runs a command that has to succeed, and returns its output.
func (h *iscsiHost) must(args ...string) string {
	h.t.Helper()
	a := h.run("", args...)
	if a.code != 0 {
		h.t.Fatalf("pstorage iscsi %s: exit %d: %s", strings.Join(args, " "), a.code, a.err)
	}
	return a.out
}

// until repeats a command until its output has the wanted text.
func (h *iscsiHost) until(want string, args ...string) {
	h.t.Helper()
	eventually.Succeeds(h.t, time.Minute, func() error {
		if a := h.run("", args...); !strings.Contains(a.out, want) {
			return fmt.Errorf("pstorage iscsi %s does not say %q: %s%s", strings.Join(args, " "), want, a.out, a.err)
		}
		return nil
	})
}

// start starts a target. It waits longer than a person would, as other tests may keep the machine
// busy.
func (h *iscsiHost) start(name string) {
	h.t.Helper()
	if a := h.run("", "start", "-t", name, "--wait", "0"); a.code != 0 {
		h.t.Fatal(a.err)
	}
	h.until("Status:      running\n", "list", "-t", name)
}

// stop stops a target, even if initiators are connected.
func (h *iscsiHost) stop(name string) {
	h.t.Helper()
	h.must("stop", "-t", name, "-f", "--wait", "100s")
}

// secondHost adds another host to the cluster.
func secondHost(t *testing.T, c *cluster.Cluster, mds string) *iscsiHost {
	t.Helper()
	h := &iscsiHost{t: t, root: t.TempDir(), mds: mds, machine: "fefacc38a2f140ca"}
	file := filepath.Join(h.root, "etc/pstorage/host_id")
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(h.machine+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	var err error
	h.daemon, err = cluster.Start(newContext(t), "targetd2", filepath.Join(c.Dir, "targetd2.log"), []string{"PSTORAGE_ROOT=" + h.root},
		binary, "-c", cluster.Name, "-b", mds, "targetd", "--nbd", "", "--iscsi", "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if !h.daemon.Ended() {
			if _, err := h.daemon.Stop(); err != nil {
				t.Error(err)
			}
		}
	})
	return h
}

// portal returns an address for a test's target.
func portal(t *testing.T, ip string) string {
	t.Helper()
	port, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	return net.JoinHostPort(ip, strconv.Itoa(port))
}

const (
	iqnMoved  = "iqn.2014-04.com.pstorage:moved"
	otherName = "iqn.2014-04.com.example:other"
)

// registeredTarget is the target under test, seen by its initiators.
type registeredTarget struct {
	t       *testing.T
	address string
}

// try tries to log an initiator in, with the target's account.
func (r *registeredTarget) try(name string) (*initiator.Session, error) {
	r.t.Helper()
	s, err := initiator.Login(newContext(r.t), r.address, initiator.Options{Initiator: name,
		Target: iqnMoved, User: "host", Secret: hostSecret, TargetUser: "us", TargetPass: ourSecret})
	if err == nil {
		r.t.Cleanup(func() { _ = s.Close() })
	}
	return s, err
}

// login logs an initiator in as soon as the target allows it.
func (r *registeredTarget) login(name string) (s *initiator.Session) {
	r.t.Helper()
	eventually.Succeeds(r.t, time.Minute, func() (err error) {
		s, err = r.try(name)
		return err
	})
	return s
}

// holds checks that the reservation and the data are unchanged: its holder reads the data, and
// another initiator gets a conflict.
func (r *registeredTarget) holds(data []byte) {
	r.t.Helper()
	if got, err := r.login(hostName).DoWhenReady(1, initiator.Read16(9, 1), nil, 512); err != nil || !bytes.Equal(got, data) {
		r.t.Errorf("the holder of the reservation: %v, the data: %v", err, bytes.Equal(got, data))
	}
	if _, err := r.login(otherName).DoWhenReady(1, initiator.Read16(9, 1), nil, 512); err == nil || !strings.Contains(err.Error(), "status 18") {
		r.t.Errorf("another initiator: %v; no reservation conflict", err)
	}
}

// discovered returns the targets that a discovery session shows.
func discovered(t *testing.T, address string, o initiator.Options) string {
	t.Helper()
	o.Initiator = hostName
	s, err := initiator.Login(newContext(t), address, o)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	text, err := s.Targets()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// capacity returns the size in bytes from READ CAPACITY.
func capacity(t *testing.T, s *initiator.Session) uint64 {
	t.Helper()
	b, err := s.DoWhenReady(1, append([]byte{0x9e, 0x10, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 32}, 0, 0), nil, 32)
	if err != nil {
		t.Fatal(err)
	}
	return (encoding.BigEndian.Uint64(b) + 1) * uint64(encoding.BigEndian.Uint32(b[8:]))
}

// registerTarget creates a cluster with accounts and a target "moved", which has no LUNs and is
// stopped. It returns the target's host, too.
func registerTarget(t *testing.T) (*cluster.Cluster, *iscsiHost, *registeredTarget) {
	t.Helper()
	c := newCluster(t, cluster.Options{Servers: 1})
	states, err := c.MDSStates(newContext(t))
	if err != nil {
		t.Fatal(err)
	}
	here := &iscsiHost{t: t, root: c.Dir, mds: states[0].Address, daemon: c.Targets}
	r := &registeredTarget{t, portal(t, "127.0.0.7")}
	for user, secret := range map[string]string{"host": hostSecret, "us": ourSecret} {
		if a := here.run(secret+"\n", "account-create", "-u", user); a.code != 0 {
			t.Fatal(a.err)
		}
	}
	if out := here.must("create", "-n", "moved", "-a", r.address, "-u", "host", "-m", "us"); out != "IQN: "+iqnMoved+"\n" {
		t.Fatalf("create said %q", out)
	}
	return c, here, r
}

func TestRegisteredTargetLivesThroughItsHosts(t *testing.T) {
	t.Parallel()
	c, here, r := registerTarget(t)
	here.must("lun-add", "-t", iqnMoved, "-l", "1", "-s", "64M")
	if _, err := r.try(hostName); err == nil {
		t.Error("logged in to a target that is stopped")
	}
	here.start(iqnMoved)

	chap := initiator.Options{User: "host", Secret: hostSecret, TargetUser: "us", TargetPass: ourSecret}
	volumes := strings.TrimSuffix(strings.TrimPrefix(c.Targets.URL("iscsi://"), "iscsi://"), "/")
	for _, x := range []struct {
		at    string
		o     initiator.Options
		shown bool
	}{{r.address, chap, true}, {volumes, initiator.Options{}, false}} {
		if text := discovered(t, x.at, x.o); strings.Contains(text, iqnMoved) != x.shown {
			t.Errorf("at %s as %q: shown %q", x.at, x.o.User, text)
		}
	}
	if text := discovered(t, r.address, initiator.Options{}); strings.Contains(text, iqnMoved) {
		t.Errorf("a stranger is shown %q", text)
	}

	s := r.login(hostName)
	data := bytes.Repeat([]byte{7}, 512)
	if _, err := s.DoWhenReady(1, initiator.Write16(9, 1), data, 0); err != nil {
		t.Fatal(err)
	}
	here.must("lun-grow", "-t", iqnMoved, "-l", "1", "-s", "128M")
	eventually.Succeeds(t, time.Minute, func() error {
		if got := capacity(t, s); got != 128*mib {
			return fmt.Errorf("%d bytes after the LUN has grown", got)
		}
		return nil
	})
	for _, step := range [][2]byte{{6, 0}, {1, 3}} { // register, with APTPL; reserve: exclusive access
		key, service := uint64(0), uint64(0xabc)
		if step[0] == 1 {
			key, service = service, 0
		}
		cdb, list := initiator.Reserve(step[0], step[1], key, service, step[0] == 6)
		if _, err := s.DoWhenReady(1, cdb, list, 0); err != nil {
			t.Fatal(err)
		}
	}

	here.until(hostName, "sessions", "-t", iqnMoved)
	a := here.run("", "stop", "-t", iqnMoved)
	eventually.Succeeds(t, time.Minute, func() error { // other tests may keep the host busy
		if !strings.Contains(a.err, "not heard from") {
			return nil
		}
		a = here.run("", "stop", "-t", iqnMoved)
		return errors.New(a.err)
	})
	want := "initiators still connected\n Initiator:   " + hostName + " (127.0.0.1)\nUnable to stop target " + iqnMoved + "\n"
	if a.code != 5 || a.err != want {
		t.Errorf("stop while an initiator is connected: exit %d, %q", a.code, a.err)
	}

	c.Targets.Kill()
	if err := c.StartTargets(newContext(t)); err != nil {
		t.Fatal(err)
	}
	r.holds(data)
	here.stop(iqnMoved)
	if _, err := r.try(hostName); err == nil {
		t.Error("logged in to a target that was stopped")
	}

	there := secondHost(t, c, here.mds)
	if a := there.run("", "start", "-t", iqnMoved); a.code != 5 {
		t.Errorf("start on another host than the target's: exit %d, %q", a.code, a.err)
	}
	here.must("unregister", "-t", iqnMoved)
	there.must("register", "-t", iqnMoved)
	there.start(iqnMoved)
	here.must("move", "-t", iqnMoved)
	r.holds(data)
	r.login(hostName) // and it stays there
	there.must("move", "-t", iqnMoved)
	if out := here.must("list"); !strings.Contains(out, iqnMoved+"  remote 1    "+there.machine) {
		t.Errorf("on the other host: %s", out)
	}
	r.holds(data)
	there.stop(iqnMoved)
	if a := here.run("", "delete", "-t", iqnMoved, "--yes"); a.code != 5 {
		t.Errorf("delete of a target of another host: exit %d, %q", a.code, a.err)
	}
	here.must("delete", "-t", iqnMoved, "--force")
	if out := here.must("list", "--json"); strings.TrimSpace(out) != "[]" {
		t.Errorf("after the deletion: %s", out)
	}
}

func TestISCSIToolsUseRegisteredTargets(t *testing.T) {
	t.Parallel()
	need(t, "iscsi-ls", "qemu-img", "qemu-io")
	u := newUp(t)
	address := portal(t, "127.0.0.8")
	h := &iscsiHost{t: t, root: os.Getenv("PSTORAGE_ROOT"), mds: u.MDS()}
	h.must("create", "-n", "tools", "-a", address)
	h.must("lun-add", "-t", "tools", "-l", "3", "-s", "64M")
	h.start("tools")
	out, err := exec.CommandContext(newContext(t), "iscsi-ls", "-s", "iscsi://"+address).CombinedOutput()
	if text := string(out); err != nil || !strings.Contains(text, "pstorage:tools Portal:"+address) || !strings.Contains(text, "Lun:3") {
		t.Errorf("iscsi-ls: %v\n%s", err, text)
	}
	url := "iscsi://" + address + "/iqn.2014-04.com.pstorage:tools/3"
	for _, line := range [][]string{
		{"qemu-io", "-f", "raw", "-c", "write -P 7 1M 64k", "-c", "flush", url}, {"qemu-io", "-f", "raw", "-c", "read -P 7 1M 64k", url}, {"qemu-img", "info", url},
	} {
		if out, err := exec.CommandContext(newContext(t), line[0], line[1:]...).CombinedOutput(); err != nil || strings.Contains(string(out), "verification failed") {
			t.Errorf("%q: %v\n%s", line, err, out)
		}
	}
	h.stop("tools")
	h.must("delete", "-t", "tools", "--yes")
}

// With real processes: a target serves a volume as one LUN and its snapshot as another. The
// snapshot's LUN refuses writes, and keeps its data while the volume is written to. The snapshot
// cannot be deleted while it is a LUN.
func TestASnapshotIsALUN(t *testing.T) {
	t.Parallel()
	_, here, r := registerTarget(t)
	here.must("lun-add", "-t", iqnMoved, "-l", "1", "-s", "64M")
	here.start(iqnMoved)
	s := r.login(hostName)
	then, now := bytes.Repeat([]byte{7}, 512), bytes.Repeat([]byte{8}, 512)
	if _, err := s.DoWhenReady(1, initiator.Write16(9, 1), then, 0); err != nil {
		t.Fatal(err)
	}
	const snapshot = "a1f54314-bc06-40c6-a587-965feb9d85bb"
	here.must("snapshot-create", "-t", iqnMoved, "-l", "1", "-u", snapshot)
	if _, err := s.DoWhenReady(1, initiator.Write16(9, 1), now, 0); err != nil {
		t.Fatal(err)
	}
	here.must("lun-add", "-t", iqnMoved, "-l", "2", "--from", snapshot, "--read-only")
	here.until(", Shows: iscsi/moved/1@"+snapshot+"\n", "list", "-t", iqnMoved)
	eventually.Succeeds(t, time.Minute, func() error { // the daemon learns of it a little later
		got, err := s.Do(2, initiator.Read16(9, 1), nil, 512)
		if err == nil && !bytes.Equal(got, then) {
			t.Fatalf("the LUN of the snapshot has % x", got)
		}
		return err
	})
	if got, err := s.Do(1, initiator.Read16(9, 1), nil, 512); err != nil || !bytes.Equal(got, now) {
		t.Errorf("the LUN itself: %v, what was written last: %v", err, bytes.Equal(got, now))
	}
	protected(t, s, 2)
	if a := here.run("", "snapshot-delete", "-u", snapshot, "-y"); a.code != 5 || !strings.Contains(a.err, "LUN 2 of target "+iqnMoved) {
		t.Errorf("the snapshot is deleted from under the LUN: exit %d, %s", a.code, a.err)
	}
	here.must("lun-del", "-t", iqnMoved, "-l", "2", "--force")
	here.must("snapshot-delete", "-u", snapshot, "-y")
}

// protected checks that a LUN reports write protection, and refuses commands that write.
func protected(t *testing.T, s *initiator.Session, lun int) {
	t.Helper()
	if sense, err := s.Do(lun, []byte{0x1a, 0, 0x3f, 0, 255, 0}, nil, 255); err != nil || len(sense) < 4 || sense[2]&0x80 == 0 {
		t.Errorf("MODE SENSE does not say that it is write-protected: % x, %v", sense, err)
	}
	unmap, ranges := initiator.Unmap(0, 8)
	for _, x := range [][2][]byte{{initiator.Write16(9, 1), make([]byte, 512)}, {unmap, ranges}} {
		if _, err := s.Do(lun, x[0], x[1], 0); err == nil || !strings.Contains(err.Error(), " 27 00") { // WRITE PROTECTED
			t.Errorf("%02x: %v, want DATA PROTECT", x[0][0], err)
		}
	}
}
