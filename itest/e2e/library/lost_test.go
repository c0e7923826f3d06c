//go:build e2e

package library

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/itest/harness/eventually"
	"pstorage/meta/metapb"
)

// only returns the server with the only replica of a file's first chunk.
func (k *real) only(file uint64) uint32 {
	k.t.Helper()
	rep, err := k.client.GetChunks(k.within(), &metapb.GetChunksRequest{File: file, Only: []uint32{0}})
	must(k.t, err)
	if len(rep.Chunks) != 1 || len(rep.Chunks[0].Insync) != 1 {
		k.t.Fatalf("%v", rep)
	}
	return rep.Chunks[0].Insync[0]
}

// lose removes a chunk server for good, and waits until the chunks of which it had the only copy
// are recreated as lost.
func (k *real) lose(id uint32, file uint64) {
	k.t.Helper()
	k.stop(k.ServerOf(id))
	remove := func(action metapb.RemoveServersRequest_Action) metapb.Server_State {
		rep, err := k.client.RemoveServers(k.within(), &metapb.RemoveServersRequest{Ids: []uint32{id}, Action: action})
		must(k.t, err)
		return rep.Servers[0].State
	}
	eventually.Succeeds(k.t, 20*time.Second, func() error {
		if remove(metapb.RemoveServersRequest_CHECK) == metapb.Server_ACTIVE {
			return errors.New("the stopped server is still active")
		}
		return nil
	})
	remove(metapb.RemoveServersRequest_FORCE)
	eventually.Succeeds(k.t, 30*time.Second, func() error {
		if k.only(file) == id {
			return errors.New("the chunk is not recreated")
		}
		return nil
	})
}

// damageLowestLayer restarts a server with damage at the first block of its only replica.
func (k *real) damageLowestLayer(server int, kind chunkdamage.Kind) {
	k.t.Helper()
	k.stop(server)
	names, err := filepath.Glob(filepath.Join(k.ServerDir(server), "store", "chunks", "*", "*", "*"))
	must(k.t, err)
	must(k.t, kind.Apply(disk.OS{}, names[0], 0))
	k.start(server)
}

// A lost block must be reported as changed. Otherwise an incremental backup would keep the older
// data, and count as equal to the volume.
func TestALostBlockCountsAsChanged(t *testing.T) {
	t.Parallel()
	t.Run("intact table", func(t *testing.T) { testALostBlockCountsAsChanged(t, false) })
	t.Run("damaged table", func(t *testing.T) { testALostBlockCountsAsChanged(t, true) })
}

func testALostBlockCountsAsChanged(t *testing.T, damaged bool) {
	k := startReal(t, 2)
	c := k.newClient(1)
	defer c.Close()
	path := k.create(1<<20, 1, 1)
	v := k.openFile(c, path)
	for i, name := range []string{"older", "newer"} {
		blocktest.Must(t, v, blocktest.Write(0, blocktest.Bytes(uint64(i), 4096)))
		_, err := k.client.Snapshot(k.within(), &metapb.SnapshotRequest{Paths: []string{path}, Ids: [][]byte{{15: byte(i + 1)}}, Name: name})
		must(t, err)
	}
	must(t, v.Close())
	info, err := k.client.Lookup(k.within(), &metapb.LookupRequest{Path: path})
	must(t, err)
	k.lose(k.only(info.Id), info.Id)
	if damaged {
		k.damageLowestLayer(k.ServerOf(k.only(info.Id)), chunkdamage.Named("table bit flipped"))
	}

	older, err := c.OpenSnapshot(k.within(), path, "older")
	must(t, err)
	defer older.Close()
	newer, err := c.OpenSnapshot(k.within(), path, "newer")
	must(t, err)
	defer newer.Close()
	changes, err := newer.Changed(k.within(), older, 0, 4096, 1)
	must(t, err)
	if len(changes) != 1 || !changes[0].Changed || changes[0].Zero {
		t.Errorf("%+v", changes)
	}
	read := blocktest.Read(0, 4096)
	blocktest.Do(newer, read)
	if read.Err == nil {
		t.Error("it can be read")
	}
}
