//go:build e2e

package e2e

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
	"pstorage/itest/harness/nbd"
)

// diskUse returns how much space the replicas take on the chunk servers' disks.
func diskUse(t *testing.T, c *cluster.Cluster) int64 {
	t.Helper()
	n, err := c.DiskUsage("store/chunks")
	must(t, err)
	return n
}

// awaitMerged waits until no layer of a deleted snapshot is left.
func awaitMerged(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	eventually.Succeeds(t, 4*time.Minute, func() error {
		var status struct {
			Recovery struct {
				Merging int `json:"folding"`
			}
		}
		text := command(t, c, "stat", "--json")
		if err := json.Unmarshal([]byte(text), &status); err != nil {
			t.Fatal(err)
		}
		if status.Recovery.Merging > 0 {
			return fmt.Errorf("the snapshots are not merged:\n%s", text)
		}
		return nil
	})
}

func deleteSnapshot(t *testing.T, c *cluster.Cluster, s snapshotInfo) {
	t.Helper()
	id, err := hex.DecodeString(strings.ReplaceAll(s.UUID, "-", ""))
	must(t, err)
	must(t, c.DeleteSnapshot(newContext(t), id))
}

func readInto(t *testing.T, client *nbd.Client, p []byte) {
	t.Helper()
	for at := 0; at < len(p); at += mib {
		must(t, client.Read(p[at:at+mib], int64(at)))
	}
}

// Deleting snapshots frees the space of overwritten blocks, and no more.
func TestDeletedSnapshotsGiveSpaceBack(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{})
	command(t, c, "create", "v", "-s", "32M", "--chunk-size", "4M")
	client := connect(t, c.NBD("v"))
	defer client.Close()
	data := blockdata.Colliding(0, 24*mib)
	write := func(from, to int) {
		for at := from; at < to; at += mib {
			must(t, client.Write(data[at:at+mib], int64(at)))
		}
		must(t, client.Flush())
	}
	write(0, len(data))
	before := diskUse(t, c)
	for i := range 3 {
		command(t, c, "snapshot", "create", "v", "--name", fmt.Sprint("s", i))
		part := data[i*4*mib : (i+2)*4*mib]
		copy(part, blockdata.Colliding(uint64(i+1), len(part)))
		write(i*4*mib, (i+2)*4*mib)
	}
	if more := diskUse(t, c) - before; more < 3*3*8*mib {
		t.Errorf("three snapshots take %d bytes more", more)
	}
	kept := make([]byte, len(data))
	frozen := connect(t, c.NBD("v@s1"))
	defer frozen.Close()
	readInto(t, frozen, kept)
	all := snapshotsOf(t, c, "v")
	deleteSnapshot(t, c, all[0])
	deleteSnapshot(t, c, all[2])
	awaitMerged(t, c)
	got := make([]byte, len(data))
	readInto(t, client, got)
	if !bytes.Equal(got, data) {
		t.Error("the volume has changed")
	}
	readInto(t, frozen, got)
	if !bytes.Equal(got, kept) {
		t.Error("the snapshot that was kept has changed")
	}
	deleteSnapshot(t, c, all[1])
	awaitMerged(t, c)
	if now := diskUse(t, c); now > before*103/100 {
		t.Errorf("%d bytes are used, %d before the snapshots", now, before)
	}
	readInto(t, client, got)
	if !bytes.Equal(got, data) {
		t.Error("the volume has changed")
	}
}

// Snapshots are created and deleted under load, while chunk servers are killed.
func TestSnapshotsAreMergedUnderLoadWhileServersDie(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{})
	command(t, c, "create", "v", "-s", "32M", "--chunk-size", "1M")
	model := expected.New(32*mib, 17)
	client := connect(t, c.NBD("v"))
	defer client.Close()
	ctx := newContext(t)
	whileChanging(t, model, client, func() {
		for i := range c.CS {
			command(t, c, "snapshot", "create", "v", "--name", fmt.Sprint("a", i))
			command(t, c, "snapshot", "create", "v", "--name", fmt.Sprint("b", i))
			all := snapshotsOf(t, c, "v")
			deleteSnapshot(t, c, all[0])
			c.CS[i].Kill()
			deleteSnapshot(t, c, all[len(all)-1])
			must(t, c.StartCS(ctx, i))
			awaitHealthy(t, c)
		}
	})
	awaitMerged(t, c)
	must(t, model.Verify(client))
}
