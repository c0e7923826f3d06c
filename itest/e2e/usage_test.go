//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/nbd"
)

// changedSinceSnapshot creates a volume v of 64 MiB. 8 MiB are written before its snapshot "one".
// After it, 2 of these are overwritten, and 1 is discarded.
func changedSinceSnapshot(t *testing.T) (*cluster.Cluster, *nbd.Client) {
	t.Helper()
	c := newCluster(t, cluster.Options{})
	command(t, c, "create", "v", "-s", "64M", "--chunk-size", "1M")
	client := connect(t, c.NBD("v"))
	must(t, client.Write(bytes.Repeat([]byte{1}, 8*mib), 0))
	command(t, c, "snapshot", "create", "v", "--name", "one")
	must(t, client.Write(bytes.Repeat([]byte{2}, 2*mib), mib))
	must(t, client.Do(&nbd.Op{Command: nbd.CmdTrim, Offset: 5 * mib, Length: mib}))
	return c, client
}

// With real processes: 8 MiB are written. After a snapshot 2 of them are overwritten, 1 is
// discarded, and 1 new one is written. A clone changes 1.
func TestStatOfVolumesIsExact(t *testing.T) {
	t.Parallel()
	c, client := changedSinceSnapshot(t)
	defer client.Close()
	must(t, client.Write(bytes.Repeat([]byte{3}, mib), 20*mib))
	command(t, c, "clone", "v@one", "w")
	clone := connect(t, c.NBD("w"))
	defer clone.Close()
	must(t, clone.Write(bytes.Repeat([]byte{4}, mib), 0))
	var all []views.Survey
	if err := json.Unmarshal([]byte(command(t, c, "stat", "v", "w", "--json")), &all); err != nil {
		t.Fatal(err)
	}
	want := []views.Survey{
		{Name: "v", Size: 64 * mib, Data: 8 * mib, Unique: 3 * mib, Shared: 5 * mib, Snapshots: 8 * mib, Replicas: 3, Space: 33 * mib,
			SnapshotBytes: 8 * mib, ReplicasNorm: 3},
		{Name: "w", Size: 64 * mib, Data: 8 * mib, Unique: mib, Shared: 7 * mib, Replicas: 3, Space: 3 * mib, ReplicasNorm: 3},
	}
	if !slices.Equal(all, want) {
		t.Errorf("%+v, want %+v", all, want)
	}
}

// With real processes: 8 MiB are written, of which 2 are overwritten and 1 discarded after a
// snapshot.
func TestUsageOfSnapshotsIsExact(t *testing.T) {
	t.Parallel()
	c, client := changedSinceSnapshot(t)
	defer client.Close()
	command(t, c, "snapshot", "create", "v", "--name", "two")
	var all []struct {
		Name                 string
		Data, Written, Space int64
	}
	if err := json.Unmarshal([]byte(command(t, c, "snapshot", "usage", "v", "--json")), &all); err != nil {
		t.Fatal(err)
	}
	if len(all) != 2 || all[0].Data != 8*mib || all[0].Written != 8*mib || all[0].Space != 24*mib ||
		all[1].Data != 7*mib || all[1].Written != 2*mib || all[1].Space != 6*mib {
		t.Errorf("%+v", all)
	}
}
