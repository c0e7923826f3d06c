//go:build e2e

package e2e

import (
	"bytes"
	"strings"
	"syscall"
	"testing"

	"pstorage/itest/harness/cluster"
	initiator "pstorage/itest/harness/iscsi"
)

// refusedBy checks that a command fails with a text.
func refusedBy(t *testing.T, c *cluster.Cluster, want string, args ...string) {
	t.Helper()
	if out, err := c.Run(newContext(t), args...); err == nil || !strings.Contains(out+err.Error(), want) {
		t.Errorf("%q: %v: %s; want %q", args, err, out, want)
	}
}

// openTarget starts the target "moved" without accounts.
func openTarget(t *testing.T, args ...string) (*cluster.Cluster, *iscsiHost, string) {
	c, here, r := registerTarget(t)
	here.must(append([]string{"set", "-t", "moved", "-u", "", "-m", ""}, args...)...)
	here.start("moved")
	return c, here, r.address
}

func TestAnExistingVolumeIsALUNForAWhile(t *testing.T) {
	t.Parallel()
	need(t, "qemu-io")
	c, here, address := openTarget(t)
	lun := "iscsi://" + address + "/" + iqnMoved + "/1"
	expect := func(want bool, url string, commands ...string) {
		t.Helper()
		var args []string
		for _, command := range commands {
			args = append(args, "-c", command)
		}
		if err := qemuIO(t, url, args...); (err == nil) != want {
			t.Fatalf("%s %q: %v; want success: %v", url, commands, err, want)
		}
	}
	command(t, c, "create", "db", "-s", "8M")
	expect(true, c.NBD("db"), "write -P 1 0 64k")
	here.must("lun-add", "-t", "moved", "-l", "1", "--volume", "db") // the front end still has it open
	here.must("set", "-t", "moved", "-i", "*")                       // returns when the host has the LUN
	command(t, c, "snapshot", "create", "db", "--name", "before")
	expect(true, lun, "read -P 1 0 64k", "write -P 2 0 64k")
	expect(false, c.NBD("db"), "read 0 512")
	expect(false, c.ISCSI("db"), "read 0 512")
	refusedBy(t, c, "remove the LUN", "rm", "db", "--yes")
	refusedBy(t, c, "LUN", "rm", "db", "--defer", "--yes")
	refusedBy(t, c, "LUN 1 of target", "rename", "db", "other")
	refusedBy(t, c, "is a LUN, which only target", "nbd", "export", "db")
	refusedBy(t, c, "use --from", "iscsi", "lun-add", "-t", "moved", "-l", "2", "--volume", "db@before")
	if out := command(t, c, "set-attr", "db", "multi-attach=on"); !strings.Contains(out, "no effect") {
		t.Errorf("multi-attach on a LUN: %s", out)
	}
	refusedBy(t, c, "stop the target", "snapshot", "rollback", "db@before", "--yes")

	here.stop("moved")
	command(t, c, "snapshot", "rollback", "db@before", "--yes")
	command(t, c, "resize", "db", "-s", "16M")
	here.start("moved")
	expect(true, lun, "read -P 1 0 64k", "write -P 3 15M 64k")
	here.must("lun-del", "-t", "moved", "-l", "1", "--force")
	expect(true, c.NBD("db"), "read -P 1 0 64k", "read -P 3 15M 64k")

	here.must("lun-add", "-t", "moved", "-l", "1", "--volume", "db")
	here.stop("moved")
	here.must("delete", "-t", "moved") // no data is lost, so there is no question
	expect(true, c.NBD("db"), "read -P 3 15M 64k")
	if out := command(t, c, "snapshot", "list", "db"); !strings.Contains(out, "before") {
		t.Errorf("snapshots: %s", out)
	}
}

func writes(s *initiator.Session) error {
	_, err := s.DoWhenReady(1, initiator.Write16(0, 1), bytes.Repeat([]byte{7}, 512), 0)
	return err
}

func TestARemovedInitiatorLosesItsSessionAndOthersKeepTheirs(t *testing.T) {
	t.Parallel()
	c, here, address := openTarget(t, "-i", hostName)
	for _, volume := range []string{"a", "b"} {
		command(t, c, "create", volume, "-s", "8M")
	}
	here.must("lun-add", "-t", "moved", "-l", "1", "--volume", "a")
	here.must("set", "-t", "moved", "--add-initiator", otherName)
	login := func(name string) (*initiator.Session, error) {
		return initiator.Login(newContext(t), address, initiator.Options{Initiator: name, Target: iqnMoved})
	}
	stays, err := login(hostName)
	must(t, err)
	defer stays.Close()
	goes, err := login(otherName)
	must(t, err)
	defer goes.Close()
	must(t, writes(stays))
	must(t, writes(goes))

	if a := here.run("", "set", "-t", "moved", "--remove-initiator", otherName+"x"); a.code != 0 || !strings.Contains(a.err, "is not on the list") {
		t.Errorf("with a mistyped name: exit %d: %s", a.code, a.err)
	}
	must(t, here.daemon.Pause())
	a := here.run("", "set", "-t", "moved", "--remove-initiator", otherName, "--wait", "100ms")
	must(t, here.daemon.Signal(syscall.SIGCONT))
	if a.code == 0 || !strings.Contains(a.err, "has not confirmed") || strings.Contains(a.err, "is not on the list") {
		t.Errorf("with a frozen host: exit %d: %s", a.code, a.err)
	}
	here.must("set", "-t", "moved", "--remove-initiator", otherName)
	if _, err := login(otherName); err == nil || writes(goes) == nil {
		t.Errorf("the removed initiator writes, or logs in: %v", err)
	}
	must(t, writes(stays))

	here.must("lun-del", "-t", "moved", "-l", "1", "--force")
	here.must("lun-add", "-t", "moved", "-l", "1", "--volume", "b")
	here.must("set", "-t", "moved", "-i", hostName) // returns when the host has the LUN
	if writes(stays) == nil {
		t.Error("an initiator writes to another volume under a reused LUN number")
	}
}
