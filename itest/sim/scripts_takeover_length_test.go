package sim

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// tailBytes of a clone's last block belong to the file.
const tailBytes = 100

// abandonedTail: a mount has reserved room to extend a clone that ends within a block of its
// parent, and dies. Recovery then rewrites that block (R15), and has to keep the parent's part.
func abandonedTail(hasChunk bool) func(*stage) {
	return func(s *stage) {
		const path = "/tail"
		ctx, at := context.Background(), few[1]*block.Size
		a := s.open(s.volumes[0], nil)
		a.does(a.writes(0, few...))
		sn, err := s.takeSnapshot(s.volumes[0])
		s.need(err)
		a.closes()
		f, err := s.makeClone(sn, path)
		s.need(err)
		open := func(o blockstore.OpenOptions) (*process, *blockstore.Volume, []byte) {
			p, err := s.newClientHost(len(s.actors) + 1).begin()
			s.need(err)
			s.actors = append(s.actors, &actor{user: &user{p: p}, s: s}) // so that it ends with the script
			dev, err := p.store.Open(ctx, path, o)
			s.need(err)
			read := blocktest.Read(at, block.SectorSize)
			blocktest.Do(dev, read)
			s.need(read.Err)
			return p, dev, read.Data[:tailBytes]
		}

		mount, dev, want := open(blockstore.OpenOptions{SetsLength: true})
		if hasChunk {
			write := blocktest.Write(0, make([]byte, block.Size))
			blocktest.Do(dev, write)
			s.need(write.Err)
		}
		s.need(dev.SetLength(ctx, at+tailBytes, int64(f.Size), time.Time{}))
		mount.losePower()
		s.within(2*time.Minute, "recovery has closed the file", func() (closed bool) {
			s.view(func(v *fsm.View) { closed = v.Node(f.Id).Holder == nil && v.Node(f.Id).Capacity == 0 })
			return closed
		})

		_, dev, got := open(blockstore.OpenOptions{ReadOnly: true})
		if !bytes.Equal(got, want) {
			s.wrong("the file ends with % x, want % x", got[:8], want[:8])
		}
		s.need(dev.Close())
		admin, err := s.metaClient("admin")
		s.need(err)
		defer admin.Close()
		_, err = admin.Remove(ctx, &metapb.RemoveRequest{Path: path})
		s.need(err)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.volumes = slices.DeleteFunc(s.volumes, func(v *volume) bool { return v.path == path }) // its model has missed all this
	}
}

func TestRecoveryKeepsTheLastBytesOfAnAbandonedClone(t *testing.T) {
	for _, hasChunk := range []bool{true, false} {
		t.Run(fmt.Sprint("with a chunk ", hasChunk), func(t *testing.T) { playWithoutFindings(t, 1, abandonedTail(hasChunk)) })
	}
}
