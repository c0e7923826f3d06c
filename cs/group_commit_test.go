package cs

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
)

const groupSize = 4

// stallingStore calls a function before each write.
type stallingStore struct {
	*store.Store
	before func(chunk.ID, []byte)
}

func (s *stallingStore) Write(id chunk.ID, a storeapi.Access, off uint32, data []byte, sums []uint32, sync bool) error {
	s.before(id, data)
	return s.Store.Write(id, a, off, data, sums, sync)
}

// dividedGroup is a chunk server that receives one durable write for each of several volumes. One
// of the writes stalls, which moves the others to workers.
type dividedGroup struct {
	t        *testing.T
	disk     *disktest.Mem
	listener oneConn
	stalled  chan struct{} // closed when the stall begins
}

// The contents of a block before the group, in the group, and after it.
const fillOld, fillGroup, fillNew = 1, 2, 3

func groupChunk(i int) chunk.ID { return chunk.ID{File: testChunk.File + uint64(i)} }

// groupWrite overwrites a block of an even volume, and needs new space in an odd one.
func groupWrite(i int, fill byte) *wire.Call {
	call := writeCall(groupChunk(i), 1, uint32(i%2*testBlocks/2), fill)
	call.Flags = wire.FlagSync
	return call
}

// withDividedGroup runs a test with the stall at each position, with and without a journal.
func withDividedGroup(t *testing.T, test func(*dividedGroup)) {
	for _, journal := range []int64{0, 1 << 20} {
		for stall := range groupSize {
			t.Run(fmt.Sprintf("journal=%d/stall=%d", journal, stall), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					g := &dividedGroup{t: t, disk: disktest.NewMem(1), listener: make(oneConn), stalled: make(chan struct{})}
					defer g.serve(journal, groupChunk(stall))()
					test(g)
				})
			})
		}
	}
}

func (g *dividedGroup) serve(journal int64, stall chunk.ID) (stop func()) {
	if err := store.Create(g.disk, "cs"); err != nil {
		g.t.Fatal(err)
	}
	s, err := store.Open(g.disk, "cs", store.Options{InternalJournal: journal, Reserve: -1})
	if err != nil {
		g.t.Fatal(err)
	}
	for i := range groupSize {
		p := store.Preparation{ID: groupChunk(i), Blocks: testBlocks, Layers: []uint32{1, 2}, Epoch: testEpoch, Version: 1, State: store.InSync}
		if err := errors.Join(s.Prepare([]store.Preparation{p})...); err != nil {
			g.t.Fatal(err)
		}
	}
	server := wire.NewServer(wire.ServerConfig{Engine: &stallingStore{s, func(id chunk.ID, data []byte) {
		if id == stall && data[0] == fillGroup {
			close(g.stalled)
			time.Sleep(time.Second)
		}
	}}})
	server.Admit(true)
	go server.Serve(g.listener)
	return func() {
		server.Close()
		_ = s.Close() // its disk has lost power
	}
}

func (g *dividedGroup) dial(session uint64) *wire.Conn {
	client, served := net.Pipe()
	g.listener <- served
	c, err := wire.Open(g.t.Context(), client, "memory", wire.Hello{Session: session})
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { c.Close(nil) })
	return c
}

// start sends the group, and returns when its stall has begun.
func (g *dividedGroup) start(c *wire.Conn) calls {
	back, group := make(calls, groupSize), make([]*wire.Call, groupSize)
	for i := range group {
		first := writeCall(groupChunk(i), 1, 0, fillOld)
		first.Flags = wire.FlagSync
		wantStatus(g.t, do(c, first), wire.OK)
		group[i] = groupWrite(i, fillGroup)
		group[i].Done = back
	}
	c.Send(group)
	<-g.stalled
	return back
}

// wantAfterPowerCut checks that the writes are on the disk.
func (g *dividedGroup) wantAfterPowerCut(writes []*wire.Call) {
	g.disk.Forgets(true)
	g.disk.Restart(true)
	s, err := store.Open(g.disk, "cs", store.Options{})
	if err != nil {
		g.t.Fatal(err)
	}
	defer s.Close()
	for _, w := range writes {
		access := storeapi.Access{Epoch: testEpoch, Version: 1, Layer: 2, Unverified: true}
		if got, err := s.Read(w.Chunk, access, w.Offset, w.Length, make([]uint32, 1), nil); err != nil || !bytes.Equal(got, w.Data) {
			g.t.Errorf("the acknowledged write to %v was lost: %v", w.Chunk, err)
		}
	}
}

func TestADividedGroupFailsOnlyTheWritesThatNeedSpace(t *testing.T) {
	withDividedGroup(t, func(g *dividedGroup) {
		c := g.dial(0)
		back := g.start(c)
		total, free, _ := g.disk.Space("cs")
		g.disk.Limit(int64(total - free))
		var acknowledged, refused []*wire.Call
		for range groupSize {
			if call := <-back; call.Status == wire.NoSpace && call.Offset > 0 {
				refused = append(refused, call)
			} else {
				wantStatus(g.t, call, wire.OK)
				acknowledged = append(acknowledged, call)
			}
		}
		if len(refused) == 0 {
			g.t.Error("the full disk refused no write")
		}
		g.disk.Limit(0)
		g.wantAfterPowerCut(acknowledged)
	})
}

// R2session
func TestADividedGroupWhoseRepliesAreLostOverwritesNothingLater(t *testing.T) {
	withDividedGroup(t, func(g *dividedGroup) {
		old := g.dial(0)
		g.start(old)
		time.Sleep(time.Second / 2)
		old.Close(nil)
		c := g.dial(1)
		var later []*wire.Call
		for i := range groupSize {
			later = append(later, do(c, groupWrite(i, fillNew)))
			wantStatus(g.t, later[i], wire.OK)
		}
		time.Sleep(time.Second)
		for _, w := range later {
			if read := do(c, readCall(w.Chunk, 1, w.Offset/chunk.BlockSize)); !bytes.Equal(read.Dst, w.Data) {
				g.t.Errorf("%v does not have the later write: %v, %v", w.Chunk, read.Status, read.Err)
			}
		}
		g.wantAfterPowerCut(later)
	})
}
