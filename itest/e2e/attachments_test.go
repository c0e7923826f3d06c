//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"net/url"
	"os/exec"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
	initiator "pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/nbd"
)

// twoHosts returns a closed cluster with the volume "v" and two hosts that run targetd.
func twoHosts(t *testing.T) (c *cluster.Cluster, a, b *cluster.FrontEnd) {
	t.Helper()
	c = newCluster(t, cluster.Options{Closed: true})
	command(t, c, "create", "v", "-s", "16M", "--chunk-size", "4M")
	add := func(name string) *cluster.FrontEnd {
		f, err := c.AddFrontEnd(newContext(t), name)
		must(t, err)
		must(t, f.Start(newContext(t)))
		return f
	}
	return c, add("a"), add("b")
}

func runOn(t *testing.T, host *cluster.FrontEnd, args ...string) string {
	t.Helper()
	out, err := host.Run(newContext(t), args...)
	must(t, err)
	return out
}

func awaitUse(t *testing.T, host *cluster.FrontEnd, use string) {
	t.Helper()
	eventually.Succeeds(t, time.Minute, func() error {
		if out := runOn(t, host, "attachments", "--host", host.Host); !strings.Contains(out, use) {
			return fmt.Errorf("host %s is not %s:\n%s", host.Host, use, out)
		}
		return nil
	})
}

func wantRefusal(t *testing.T, host *cluster.FrontEnd) {
	t.Helper()
	if _, err := nbd.Connect(host.NBD("v")); !errors.Is(err, nbd.ErrRefused) {
		t.Errorf("a connection to host %s: %v", host.Host, err)
	}
}

// whileWriting calls do while the model's workload runs on a connection.
func whileWriting(t *testing.T, model *expected.Volume, client *nbd.Client, do func()) {
	t.Helper()
	stop, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- model.Run(client, 1<<30, stop) }()
	do()
	close(stop)
	must(t, <-ended)
}

func TestTheLeaseFollowsAWriterBetweenTwoHosts(t *testing.T) {
	t.Parallel()
	_, source, destination := twoHosts(t)
	model := expected.New(16*mib, 1)
	model.Depth, model.MaxSize = 4, 32<<10
	runOn(t, source, "attach", "v")
	old := connect(t, source.NBD("v"))
	must(t, model.Run(old, 100, nil))
	for range 2 {
		wantRefusal(t, destination)
		runOn(t, destination, "attach", "v", "--fence-dead")
		client := connect(t, destination.NBD("v"))
		must(t, model.Run(client, 100, nil))
		awaitUse(t, destination, "forwarding")
		must(t, model.Verify(old))
		whileWriting(t, model, client, func() {
			must(t, old.Close())
			runOn(t, source, "detach", "v")
			awaitUse(t, destination, "holder")
		})
		must(t, model.Verify(client))
		source, destination, old = destination, source, client
	}
	must(t, old.Close())
}

func TestAFrozenHostChangesNothingAfterItWasFenced(t *testing.T) {
	t.Parallel()
	_, a, b := twoHosts(t)
	model := expected.New(16*mib, 2)
	runOn(t, a, "attach", "v")
	frozen := connect(t, a.NBD("v"))
	defer frozen.Close()
	must(t, model.Run(frozen, 100, nil))
	must(t, frozen.Flush())
	must(t, a.Pause())
	late := make(chan error, 1)
	go func() { late <- frozen.Write([]byte(strings.Repeat("late", 1<<18)), 0) }()

	_, err := b.Run(newContext(t), "attach", "v", "--fence-dead")
	if err == nil {
		client := connect(t, b.NBD("v"))
		err = errors.Join(model.Run(client, 100, nil), client.Close())
	}
	must(t, errors.Join(err, a.Signal(syscall.SIGCONT)))
	if <-late == nil {
		t.Error("the fenced host has acknowledged a write")
	}
	runOn(t, b, "detach", "v") // the volume is now unused
	wantRefusal(t, a)

	runOn(t, a, "attach", "v")
	client := connect(t, a.NBD("v"))
	defer client.Close()
	must(t, model.Verify(client))
}

func TestAFrozenHostIsFencedAlthoughItWasOnlyForwarding(t *testing.T) {
	t.Parallel()
	c, a, b := twoHosts(t)
	command(t, c, "set-attr", "v", "multi-attach=on")
	holder, frozen := connect(t, b.NBD("v")), connect(t, a.NBD("v"))
	defer holder.Close()
	defer frozen.Close()
	must(t, a.Pause())
	late := make(chan error, 1)
	go func() { late <- frozen.Write([]byte(strings.Repeat("late", 1024)), 0) }()
	out, err := b.Run(newContext(t), "attach", "v", "--fence-dead")
	must(t, errors.Join(err, a.Signal(syscall.SIGCONT)))
	if err := <-late; err == nil || !strings.Contains(out, "is fenced off v") {
		t.Errorf("the write of the frozen host: %v; attach has printed %q", err, out)
	}
	must(t, expected.New(mib, 3).Verify(holder))
	wantRefusal(t, a)
	if out, err := b.Run(newContext(t), "detach", "v", "--host", "", "--force"); err == nil || !strings.Contains(out, "--host is empty") {
		t.Errorf("detach with an empty host: %v: %s", err, out)
	}
}

func TestAnInitiatorOfAFencedHostGetsErrors(t *testing.T) {
	t.Parallel()
	_, a, b := twoHosts(t)
	disk, err := url.Parse(a.ISCSI("v"))
	must(t, err)
	s, err := initiator.Login(newContext(t), disk.Host, initiator.Options{Initiator: hostName, Target: path.Dir(disk.Path)[1:]})
	must(t, err)
	defer s.Close()
	_, err = s.DoWhenReady(1, initiator.Write16(0, 1), make([]byte, 512), 0)
	must(t, err)
	runOn(t, b, "detach", "v", "--host", a.Host, "--force")
	eventually.Succeeds(t, time.Minute, func() error {
		_, err := s.Do(1, initiator.Write16(0, 1), make([]byte, 512), 0)
		if err == nil {
			t.Fatal("the fenced host has acknowledged a write")
		}
		if !strings.Contains(err.Error(), "status 02") || !strings.Contains(err.Error(), " 20 02 ") { // no access rights
			return err
		}
		return nil
	})
}

func TestISCSIAndReadOnlyHostsShareAVolume(t *testing.T) {
	t.Parallel()
	need(t, "qemu-io")
	_, reader, writer := twoHosts(t)
	runOn(t, reader, "attach", "v", "--read-only")
	runOn(t, writer, "attach", "v")
	holder := connect(t, reader.NBD("v"))
	defer holder.Close()
	if err := holder.Write(make([]byte, 4096), 0); err == nil {
		t.Error("a read-only host has written over NBD")
	}
	must(t, qemuIO(t, writer.ISCSI("v"), "-c", "write -P 7 1M 2M", "-c", "discard 2M 1M", "-c", "flush", "-c", "read -P 7 1M 1M"))
	awaitUse(t, reader, "holder")
	if qemuIO(t, reader.ISCSI("v"), "-c", "write -P 9 1M 4k") == nil {
		t.Error("a read-only host has written over iSCSI")
	}
	must(t, qemuIO(t, reader.ISCSI("v"), "-r", "-c", "read -P 7 1M 1M", "-c", "read -P 0 2M 1M"))
}

func TestAMountObeysAttachments(t *testing.T) {
	t.Parallel()
	c, a, _ := twoHosts(t)
	runOn(t, a, "attach", "v")
	h := newMountHost(t, c)
	const write = "printf data | dd of=v conv=notrunc,fsync status=none"
	if out, err := h.run(write); err == nil || !strings.Contains(out+err.Error(), "Permission denied") {
		t.Errorf("a host without an attachment writes: %q, %v", out, err)
	}
	command(t, c, "attach", "v")
	h.wants(write+" && head -c 4 v", "data")
}

func qemuIO(t *testing.T, url string, args ...string) error {
	out, err := exec.CommandContext(newContext(t), "qemu-io", append(args, "-f", "raw", url)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}
