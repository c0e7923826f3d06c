package cs

import (
	"math/bits"
	"path/filepath"
	"sync/atomic"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
	"pstorage/itest/harness/blockdata"
	"pstorage/meta/metapb"
)

// storeNode is a server with a real store on a disk in memory.
type storeNode struct {
	*node
	t      *testing.T
	disk   *disktest.Mem
	leader *fakeStream
	conn   *wire.Conn
}

func startStoreNode(t *testing.T, id uint32) *storeNode {
	n := &storeNode{node: &node{dir: testDir(t, id)}, t: t, disk: disktest.NewMem(1)}
	n.check(store.Create(n.disk, filepath.Join(n.dir, storeName)))
	n.boot()
	t.Cleanup(func() { n.check(n.Close()) })
	return n
}

func (n *storeNode) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *storeNode) boot() {
	n.mds = newFakeMDS(n.t)
	var err error
	n.Server, err = Start(n.t.Context(), Config{Dir: n.dir, Address: "127.0.0.1:0", Meta: n.mds.client, Disk: n.disk})
	n.check(err)
	n.leader = n.attached()
	n.conn = n.dial(n.t, 1)
}

// write writes blocks whose checksums are the same for all seeds.
func (n *storeNode) write(version uint64, first, blocks uint32, seed uint64) {
	call, data := writeCall(testChunk, version, first, 0), blockdata.Colliding(seed, chunk.BlockSize)
	call.Data, call.Sums, call.Length = nil, nil, blocks*chunk.BlockSize
	for i := range blocks {
		call.Data, call.Sums = append(call.Data, data...), append(call.Sums, chunk.BlockSum(testChunk, first+i, data))
	}
	wantStatus(n.t, do(n.conn, call), wire.OK)
}

func (n *storeNode) markClean(version uint64) {
	n.check(n.Server.engine.MarkClean(testChunk.File, testEpoch, []storeapi.ChunkVersion{{Index: testChunk.Index, Version: version}}))
}

func TestOnlyAnUnwrittenCopyOfACleanSourceLeavesTheActivityLog(t *testing.T) {
	for name, c := range map[string]struct{ openSource, written bool }{
		"idle": {}, "open source": {openSource: true}, "written target": {written: true},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := startStoreNode(t, 1025), startStoreNode(t, 1026)
			from.leader.must(prepareCommand(testChunk, 1, false, 1, 2))
			if from.write(1, 0, 8, 1); !c.openSource {
				from.markClean(1)
			}
			to.leader.must(prepareCommand(testChunk, 2, true, 1, 2))
			from.leader.must(bumpCommand(at(testChunk, 2)))
			if to.leader.must(pullCommand(testChunk, 2, from.node, 1, 2)); c.written {
				to.write(2, 0, 1, 2)
			}
			to.leader.must(promoteCommand(testChunk, 2))
			open, err := to.Server.engine.Fence(testChunk.File, testEpoch)
			if err != nil || (len(open) > 0) != (c.openSource || c.written) {
				t.Errorf("the activity log has %v: %v", open, err)
			}
		})
	}
}

func (n *storeNode) restart() {
	n.check(n.Close())
	n.boot()
}

// reboot is a pair of clean members at version 1, of which one is about to miss a write.
type reboot struct {
	from, to *storeNode
	blocks   uint32
}

const blocksPerMiB = 1 << 20 / chunk.BlockSize

func newReboot(t *testing.T, mib uint32) reboot {
	r := reboot{startStoreNode(t, 1025), startStoreNode(t, 1026), mib * blocksPerMiB}
	for _, n := range []*storeNode{r.from, r.to} {
		r.prepare(n, 1, false)
		for i := range mib {
			n.write(1, i*blocksPerMiB, blocksPerMiB, 1)
		}
		n.markClean(1)
	}
	return r
}

func (r reboot) prepare(n *storeNode, version uint64, syncing bool) {
	c := prepareCommand(testChunk, version, syncing, 1, 2)
	c.GetPrepare().Chunks[0].Blocks = 1 << bits.Len32(r.blocks-1)
	n.leader.must(c)
}

func (r reboot) missWrite() {
	r.to.restart()
	r.from.leader.must(bumpCommand(at(testChunk, 2)))
	r.from.write(2, blocksPerMiB+7, 1, 2)
	r.from.markClean(2)
}

// resync returns how many blocks it has moved, and how many whole MiB both servers have read.
func (r reboot) resync() (moved uint64, mib int64) {
	var read atomic.Int64
	for _, n := range []*storeNode{r.from, r.to} {
		n.disk.Fails(func(s disktest.Step) error {
			if s.Op == disktest.OpRead {
				read.Add(s.Length)
			}
			return nil
		})
	}
	r.prepare(r.to, 9, true)
	r.from.leader.must(bumpCommand(at(testChunk, 9)))
	pull := pullCommand(testChunk, 9, r.from.node, 1, 2)
	pull.GetPull().Blocks = r.blocks
	moved = r.to.leader.must(pull).MovedBytes / chunk.BlockSize
	return moved, read.Load() >> 20
}

func TestAResyncReadsTwoMiBForOneMissedBlock(t *testing.T) {
	for _, size := range []uint32{2, 20} {
		r := newReboot(t, size)
		r.missWrite()
		if moved, mib := r.resync(); moved != 1 || mib != 2 {
			t.Errorf("with %d MiB of data, it moved %d blocks and read %d MiB", size, moved, mib)
		}
	}
}

func TestAResyncComparesEverythingIfTheRecordIsInDoubt(t *testing.T) {
	for name, outage := range map[string]func(reboot){
		"the source was open":      func(r reboot) { r.from.write(1, 0, 1, 1); r.missWrite() },
		"the target was open":      func(r reboot) { r.to.write(1, 0, 1, 1); r.missWrite() },
		"the source has restarted": func(r reboot) { r.missWrite(); r.from.restart() },
		"a rebuild was aborted":    func(r reboot) { r.missWrite(); r.prepare(r.to, 2, true) },
		"and its target restarted": func(r reboot) {
			r.missWrite()
			r.prepare(r.to, 2, true)
			r.to.check(r.to.Server.engine.Demote([]chunk.ID{testChunk}))
			r.to.restart()
		},
		"the target was dropped online": func(r reboot) {
			r.missWrite()
			r.to.leader.must(&metapb.Command{Command: &metapb.Command_Demote{Demote: &metapb.Demote{Chunks: []*metapb.ChunkAt{at(testChunk, 2)}}}})
		},
		"the record has expired": func(r reboot) {
			r.missWrite()
			for version := uint64(3); version < 9; version++ {
				r.from.leader.must(bumpCommand(at(testChunk, version)))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReboot(t, 2)
			outage(r)
			if moved, mib := r.resync(); moved != 1 || mib != 4 {
				t.Errorf("it moved %d blocks and read %d MiB", moved, mib)
			}
		})
	}
}
