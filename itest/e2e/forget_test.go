//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

// forgot is in every answer of metadata servers that lack committed changes.
const forgot = "restored from a backup"

// copyMDS copies the folder of a stopped metadata server.
func (b *runbook) copyMDS(i int) (copied string) {
	b.t.Helper()
	copied = b.MDSDir(i) + ".before"
	must(b.t, exec.Command("cp", "-a", b.MDSDir(i), copied).Run())
	return copied
}

// knowsServers waits until a metadata server has stored the list of chunk servers that it asks when
// it starts. It stores the list once a second.
func (b *runbook) knowsServers(i int) {
	b.t.Helper()
	eventually.Succeeds(b.t, time.Minute, func() error {
		names, err := os.ReadFile(filepath.Join(b.MDSDir(i), "chunkservers.json"))
		if err == nil && strings.Count(string(names), "chunk server") != len(b.CS) {
			return fmt.Errorf("it knows only %s", names)
		}
		return err
	})
}

// restoreMDS replaces a metadata server's folder with a copy.
func (b *runbook) restoreMDS(i int, copied string) {
	b.t.Helper()
	must(b.t, os.RemoveAll(b.MDSDir(i)))
	must(b.t, os.Rename(copied, b.MDSDir(i)))
}

// refuses waits until a command fails because the metadata are not complete.
func (b *runbook) refuses() {
	b.t.Helper()
	for {
		got := invoke(b.t, b.Dir, "-c", cluster.Name, "--timeout", "2s", "stat")
		if got.code == 4 && strings.Contains(got.err, forgot) {
			b.t.Log(got.err)
			return
		}
		if got.code == 0 {
			b.t.Fatalf("served with what there is:\n%s", got.out)
		}
		if b.ctx.Err() != nil {
			b.t.Fatalf("exit %d: %s", got.code, got.err)
		}
	}
}

// forgetVolume returns a cluster in use whose running majority does not know a volume. Metadata
// server 3 has its folder from before the volume was created, 2 was down at that time, and 1, which
// knows the volume, is down now.
func forgetVolume(t *testing.T) *runbook {
	b := &runbook{Cluster: newCluster(t, cluster.Options{MDS: 3}), t: t, ctx: newContext(t)}
	stop := func(p *cluster.Process) {
		t.Helper()
		_, err := p.Stop()
		must(t, err)
	}
	stop(b.MDS[2])
	before := b.copyMDS(2)
	must(t, b.StartMDS(b.ctx, 2))
	must(t, b.AwaitMDS(b.ctx, 3))
	stop(b.MDS[1])
	b.makeVolume()
	stop(b.MDS[2])
	stop(b.MDS[0])
	b.restoreMDS(2, before)
	must(t, b.StartMDS(b.ctx, 1))
	must(t, b.StartMDS(b.ctx, 2))
	return b
}

// TestRunbookForgetfulMajority: two metadata servers that do not know a volume wait for the one
// that does.
func TestRunbookForgetfulMajority(t *testing.T) {
	t.Parallel()
	b := forgetVolume(t)
	b.refuses()
	time.Sleep(2 * time.Second) // longer than an election takes
	b.refuses()
	must(t, b.StartMDS(b.ctx, 0))
	must(t, b.AwaitMDS(b.ctx, 3))
	b.use(100)
}

// TestRunbookForgetfulMajorityAlone: the metadata server that knows the volume never comes back.
func TestRunbookForgetfulMajorityAlone(t *testing.T) {
	t.Parallel()
	b := forgetVolume(t)
	b.refuses()
	b.MDS[1].Kill()
	b.MDS[2].Kill()
	command(t, b.Cluster, "mds-recover", "-r", b.MDSDir(1), "-y")
	must(t, b.StartMDS(b.ctx, 1))
	b.hasVolumeUnnamed()
}

// TestRunbookRestoredMetadataServer: the cluster's only metadata server has an old copy of its
// folder.
func TestRunbookRestoredMetadataServer(t *testing.T) {
	t.Parallel()
	b := &runbook{Cluster: newCluster(t, cluster.Options{}), t: t, ctx: newContext(t)}
	b.knowsServers(0)
	b.MDS[0].Kill()
	before := b.copyMDS(0)
	must(t, b.StartMDS(b.ctx, 0))
	must(t, b.AwaitMDS(b.ctx, 1))
	b.makeVolume()
	b.MDS[0].Kill()
	b.restoreMDS(0, before)
	must(t, b.StartMDS(b.ctx, 0))
	b.refuses()
	b.MDS[0].Kill()
	command(t, b.Cluster, "mds-recover", "-r", b.MDSDir(0), "-y")
	must(t, b.StartMDS(b.ctx, 0))
	b.hasVolumeUnnamed()
}

// hasVolumeUnnamed checks that the volume which the recovered metadata lacked is there, though
// without its name.
func (b *runbook) hasVolumeUnnamed() {
	b.t.Helper()
	must(b.t, b.AwaitMDS(b.ctx, 1))
	acceptRecovery(b.t, b.Cluster)
	must(b.t, b.awaitWhole(b.ctx))
	name := regexp.MustCompile(`recovered-\d+`).FindString(command(b.t, b.Cluster, "ls"))
	client := connect(b.t, b.NBD(name))
	defer client.Close()
	must(b.t, b.model.Verify(client))
}
