//go:build e2e

package e2e

import (
	"bufio"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

// qemuOn returns a qemu-io on a host.
func qemuOn(t *testing.T, at cluster.Place, url string, args ...string) *exec.Cmd {
	line := slices.Concat(at.Enter, []string{"qemu-io", "-f", "raw", url}, args)
	return exec.CommandContext(newContext(t), line[0], line[1:]...)
}

// idleGuest starts a QEMU that has written to a volume. Its function sends a write, and reports
// whether that succeeded.
func idleGuest(t *testing.T, at cluster.Place, image string) (write func() bool) {
	qemu := qemuOn(t, at, image)
	in, err := qemu.StdinPipe()
	must(t, err)
	out, err := qemu.StdoutPipe()
	must(t, err)
	must(t, qemu.Start())
	t.Cleanup(func() { _, _ = in.Close(), qemu.Wait() })
	lines := bufio.NewScanner(out)
	write = func() bool {
		fmt.Fprintln(in, "write -P 7 0 4k")
		for lines.Scan() {
			if wrote := strings.Contains(lines.Text(), "wrote"); wrote || strings.Contains(lines.Text(), "failed") {
				return wrote
			}
		}
		return false
	}
	if !write() {
		t.Fatalf("cannot write to %s", image)
	}
	return write
}

func TestQEMUOnTCPDoesNotReconnectToARolledBackVolume(t *testing.T) {
	t.Parallel()
	need(t, "qemu-io")
	c := newCluster(t, cluster.Options{Servers: 1, Replicas: "1", Hosts: cluster.SeparateHosts("mds1", "cs1")})
	here, there := c.Place("mds1"), c.Place("cs1")
	restart := func() {
		var err error
		c.Targets.Kill()
		c.Targets, err = c.Daemon(newContext(t), "targetd", "targetd", "--nbd", here.IP+":10810")
		must(t, err)
	}
	restart()
	url := func(volume string) string { return "nbd://" + here.IP + ":10810/" + volume }
	places, guests := map[string]cluster.Place{"local": here, "remote": there, "kept": there}, map[string]func() bool{}
	for volume, at := range places {
		command(t, c, "create", volume, "-s", "8M")
		command(t, c, "snapshot", "create", volume, "--name", "empty")
		delay := map[string]int{"local": 2, "remote": 2, "kept": 60}[volume] // a refused guest waits that long
		guests[volume] = idleGuest(t, at, fmt.Sprintf(`json:{"file":{"driver":"nbd","host":%q,"port":"10810","export":%q,"reconnect-delay":%d}}`,
			here.IP, volume, delay))
	}
	restart()
	for _, snapshot := range []string{"local@empty", "remote@empty"} {
		eventually.Succeeds(t, time.Minute, func() error { // once the lease has expired
			_, err := c.Run(newContext(t), "snapshot", "rollback", snapshot, "--yes")
			return err
		})
	}

	for volume, write := range guests {
		if wrote := write(); wrote != (volume == "kept") {
			t.Errorf("the guest of %s has written: %v", volume, wrote)
		}
	}
	read := func(volume string) ([]byte, error) {
		return qemuOn(t, places[volume], url(volume), "-c", "read -P 0 0 4k").CombinedOutput()
	}
	if out, err := read("remote"); err == nil || !strings.Contains(string(out), "nbd unblock 'remote' "+there.IP) {
		t.Errorf("a new client of the blocked host: %v: %s", err, out)
	}
	refusedBy(t, c, "no refusal", "nbd", "unblock", "local", here.IP)
	refusedBy(t, c, "no refusal", "nbd", "unblock", "kept", there.IP)
	refusedBy(t, c, "the address that the refusal shows", "nbd", "unblock", "remote", "host1")
	command(t, c, "nbd", "unblock", "remote", there.IP)
	eventually.Succeeds(t, time.Minute, func() error { // events are written after the reply
		if out := command(t, c, "get-event"); !strings.Contains(out, "NBD client "+there.IP+" was unblocked") {
			return fmt.Errorf("the events lack the unblocking: %s", out)
		}
		return nil
	})
	for _, volume := range []string{"local", "remote"} {
		if out, err := read(volume); err != nil {
			t.Errorf("a new client of %s: %v: %s", volume, err, out)
		}
	}
}
