//go:build e2e

package failures

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/cli/host"
	"pstorage/cs/drive"
	"pstorage/internal/retry"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/loopdisk"
	"pstorage/itest/harness/nbd"
	"pstorage/meta/discovery"
)

// diskHost is a host without systemd, on which the test starts each chunk server once it is listed.
type diskHost struct {
	*plugHost
	daemons chan *cluster.Process
}

func newDiskHost(t *testing.T, c *cluster.Cluster, name string) *diskHost {
	h := &diskHost{newPlugHost(t, c, name, "0.0.1"), make(chan *cluster.Process, 10)}
	t.Cleanup(func() {
		left, _ := filepath.Glob(h.root + "/pstorage/*")
		for _, mount := range left {
			check(t, drive.RemoveMountPoint(mount))
		}
	})
	return h
}

// supervise starts the servers. They end before the disks that the test has made so far.
func (h *diskHost) supervise() {
	stop, done := make(chan struct{}), make(chan struct{})
	started := map[host.Service]*cluster.Process{}
	go func() {
		defer close(done)
		retry.Every(stop, 50*time.Millisecond, nil, func() {
			services, _ := host.ReadServices(discovery.Paths(h.root, cluster.Name))
			for _, s := range slices.DeleteFunc(services, func(s host.Service) bool { return started[s] != nil }) {
				p, err := cluster.Start(context.Background(), "csd", fmt.Sprint(h.root, "/log", s.ID), []string{"PSTORAGE_ROOT=" + h.root},
					program, "-c", cluster.Name, "csd", "-r", s.Dir)
				if err == nil {
					started[s] = p
					h.daemons <- p
				}
			}
		})
	}()
	h.t.Cleanup(func() {
		close(stop)
		<-done
		for _, p := range started {
			p.Kill()
		}
	})
}

func (h *diskHost) disk(line string, code int, said ...string) {
	h.t.Helper()
	h.expect("-c "+cluster.Name+" disk "+line, code, said...)
}

// expectOnly checks that the host has nothing left of earlier disks.
func (h *diskHost) expectOnly(disks int) {
	h.t.Helper()
	services, err := host.ReadServices(discovery.Paths(h.root, cluster.Name))
	list, _ := os.ReadFile(h.root + "/etc/pstorage/disks.list")
	fstab, _ := os.ReadFile(h.root + "/etc/fstab")
	mounts, _ := filepath.Glob(h.root + "/pstorage/*")
	if err != nil || len(services) != disks || bytes.Count(list, []byte("\n")) != disks || len(mounts) != disks || bytes.HasPrefix(fstab, []byte("UUID")) {
		h.t.Fatalf("want %d disks: %v, %v, %v\n%s%s", disks, err, services, mounts, list, fstab)
	}
}

func awaitDown(t *testing.T, c *cluster.Cluster, id uint32) {
	t.Helper()
	eventually.State(t, c, plugTimeout, "a server that is down", func(s views.Status) bool {
		return slices.ContainsFunc(s.CS, func(server views.CS) bool { return server.ID == id && server.Status == "inactive" })
	})
}

func TestDisksAreReplacedOnThreeHostsWithOneDiskEach(t *testing.T) {
	t.Parallel()
	c, ctx := plugCluster(t)
	a, b := newDiskHost(t, c, "a"), newDiskHost(t, c, "b") // the third is the cluster's own
	first, second, third := loopdisk.New(t).Plug(""), loopdisk.New(t).Plug(""), loopdisk.New(t).Plug("")
	a.supervise()
	b.supervise()
	legacy := a.root + "/pstorage/old"
	a.expect("prepare-drive -y "+first.Device+" --mount "+legacy, 0)
	a.disk("add "+legacy, 0, "chunk server 1026")
	awaitServerOn(t, c, "a")
	b.disk("add "+second.Device, 0, "chunk server 1027")
	awaitServerOn(t, c, "b")
	b.disk("add --erase "+second.Device, 0, "Nothing is left to do")
	verify := fillThreeHosts(ctx, t, c)

	a.disk("remove 1026 --dry-run", 5, "needs 3 replicas", "disk replace")
	a.disk("remove 1026 -y", 5, "needs 3 replicas", "disk replace")
	b.disk("replace 1026 -y "+third.Device, 2, "not on this host")
	a.disk("replace 1026 "+third.Device, 5, "not confirmed")
	check(t, os.WriteFile(legacy+"/notes", nil, 0o600))
	a.disk("replace 1026 -y --erase "+first.Device, 5, "also contains "+legacy+"/notes")
	check(t, os.Remove(legacy+"/notes"))
	a.disk("replace 1026 -y "+third.Device, 0, "move the replicas", "chunk server 1028")
	a.disk("replace 1026 -y "+third.Device, 0, "Nothing is left to do")
	a.expectOnly(1)
	verify()

	// The new disk has the name of the dead one, which is still mounted and may write to it.
	// The unmount can leave the old superblock there, which looks like a damaged file system.
	dead := strings.TrimSpace(second.Shell(`blkid -p -o value -s UUID "$DISK"p1`))
	check(t, loopdisk.ShutDown(second.Mounts()[0]))
	(<-b.daemons).Kill()
	second.Shell(`truncate -s 0 "$FILE"; truncate -s 600M "$FILE"; blockdev --flushbufs "$DISK"`)
	awaitDown(t, c, 1027)
	b.disk("replace 1027 -y --erase --abandon "+dead+" "+second.Device, 0, "which is down", "chunk server 1029")
	b.expectOnly(1)
	verify()

	_, err := c.Run(ctx, "set-attr", "-R", "/v", "replicas=2")
	check(t, err)
	a.disk("remove 1028 -y", 0)
	a.expectOnly(0)
	a.disk("list", 0, "1029", filepath.Base(second.Device))
	_, err = c.Targets.Stop() // while it has its chunk servers
	check(t, err)
}

// Two hosts have begun to format their disks in place, and each has stopped its server.
func TestARepeatedDegradedReplacementGivesUpOnlyOneReplica(t *testing.T) {
	t.Parallel()
	c, ctx := plugCluster(t)
	a, b := newDiskHost(t, c, "a"), newDiskHost(t, c, "b")
	first, second := loopdisk.New(t).Plug(""), loopdisk.New(t).Plug("")
	a.supervise()
	b.supervise()
	a.disk("add "+first.Device, 0, "chunk server 1026")
	b.disk("add "+second.Device, 0, "chunk server 1027")
	awaitServerOn(t, c, "a")
	awaitServerOn(t, c, "b")
	fillThreeHosts(ctx, t, c)()
	c.Targets.Kill()
	(<-a.daemons).Kill()
	(<-b.daemons).Kill()
	awaitDown(t, c, 1026)
	awaitDown(t, c, 1027)
	a.disk("replace 1026 -y --erase --degraded "+first.Device, 5, "chunk server 1027 is down too")
	b.disk("replace 1027 -y --erase --degraded "+second.Device, 5, "chunk server 1026 is down too")
}

func awaitServerOn(t *testing.T, c *cluster.Cluster, name string) {
	t.Helper()
	eventually.State(t, c, plugTimeout, "a chunk server on "+name, func(s views.Status) bool {
		return slices.ContainsFunc(s.CS, func(server views.CS) bool { return server.Host == name && server.Status == "active" })
	})
}

// fillThreeHosts writes a volume, and returns a function that checks its content and redundancy.
func fillThreeHosts(ctx context.Context, t *testing.T, c *cluster.Cluster) (verify func()) {
	t.Helper()
	_, errAttr := c.Run(ctx, "set-attr", "/", "replicas=3:2", "failure-domain=host")
	_, errCreate := c.Run(ctx, "create", "v", "-s", "4M")
	client, err := nbd.Connect(c.NBD("v"))
	check(t, errors.Join(errAttr, errCreate, err))
	t.Cleanup(func() { client.Close() })
	data := make([]byte, 4<<20)
	blockdata.Fill(data, 1)
	check(t, errors.Join(client.Write(data, 0), client.Flush()))
	return func() {
		t.Helper()
		read := make([]byte, len(data))
		state, err := c.State(ctx)
		check(t, errors.Join(err, client.Read(read, 0)))
		if !bytes.Equal(read, data) || state.Health != "healthy" || state.Chunks.Healthy != 1 {
			t.Fatalf("the volume has other data, or the cluster is %s: %+v", state.Health, state.Conditions)
		}
	}
}

func TestTheLastReplicaIsNotDroppedSilentlyAndItsDiskMovesToAnotherHost(t *testing.T) {
	t.Parallel()
	c, ctx := plugCluster(t)
	a, b := newDiskHost(t, c, "a"), newDiskHost(t, c, "b")
	d, spare := loopdisk.New(t).Plug(""), loopdisk.New(t).Plug("")
	a.supervise()
	b.supervise()
	a.disk("add --tier 1 "+d.Device, 0)
	awaitServer(t, c, "a")
	verify := fillServer(ctx, t, c, "v")
	a.disk("replace 1026 -y --erase --degraded "+d.Device, 5, "the only replica")

	_, err := (<-a.daemons).Stop()
	check(t, err)
	awaitDown(t, c, 1026)
	a.disk("remove 1026 -y", 5, "last replica of 1 chunk", "--lose-data")
	a.disk("replace 1026 -y "+spare.Device, 5, "--lose-data")
	a.disk("remove 1026 --lose-data --dry-run", 0, "LOSE up to 1 chunk")

	mount := d.Mounts()[0]
	check(t, errors.Join(drive.Unmount(mount), drive.RemoveMountPoint(mount))) // also in other tests' namespaces
	b.disk("add -y --erase "+d.Device, 5, "still a member")
	b.disk("add "+d.Device, 0, "chunk server 1026")
	awaitServer(t, c, "b")
	a.disk("remove 1026 -y", 0, "has moved")
	a.expectOnly(0)
	verify()
	_, err = c.Targets.Stop()
	check(t, err)
}
