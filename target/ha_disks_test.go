package target

import (
	"context"
	"log/slog"
	"testing"

	"pstorage/ha/agent"
	"pstorage/ha/parts"
	client "pstorage/itest/harness/nbd"
)

// R16disk: the kernel of a host that was cut off tries to write what it has held back.
func TestADiskReachesItsVolumeOnlyInItsGeneration(t *testing.T) {
	c := newCluster("/data")
	volumes := newVolumes(c, c.open)
	defer volumes.Close()
	m := &movable{log: slog.New(slog.DiscardHandler), volumes: volumes, ha: &HA{Folder: t.TempDir(),
		Map: func(_ context.Context, volume, server string) (string, error) {
			return "nbd+unix:///" + volume + "?socket=" + server[len("unix:"):], nil
		},
		Unmap: func(context.Context, string, string, bool) error { return nil }}}
	mapped := func(d parts.Disk) (uri string, kernel *client.Client) {
		uri, err := d.Map(t.Context())
		if err == nil {
			kernel, err = client.Connect(uri)
		}
		if err == nil {
			err = kernel.Flush()
		}
		if err != nil {
			t.Fatal(err)
		}
		return uri, kernel
	}
	first := m.disk(agent.Context{Resource: "nfs", Generation: 1}, "/data")
	uri, kernel := mapped(first)
	first.Suspend()
	if again, _ := mapped(first); again != uri {
		t.Errorf("in the same generation the server goes from %s to %s", uri, again)
	}
	if kernel.Flush() == nil {
		t.Error("a connection has outlived the node's lease")
	}
	first.Suspend()
	third := m.disk(agent.Context{Resource: "nfs", Generation: 3}, "/data")
	mapped(third)
	if _, err := client.Connect(uri); err == nil {
		t.Error("the disk of an earlier generation gets a connection")
	}
	if err := first.Unmap(t.Context(), true); err != nil || c.devices[0].isClosed() {
		t.Errorf("the earlier disk is removed, and the volume closed: %v", err)
	}
	if err := third.Unmap(t.Context(), false); err != nil || !c.devices[0].isClosed() {
		t.Errorf("the volume stays open without a disk: %v", err)
	}
}
