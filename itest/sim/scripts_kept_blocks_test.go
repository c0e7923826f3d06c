package sim

import (
	"context"
	"slices"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// plainVolume is a filled volume outside the simulator's model, which expects no damage to be read.
type plainVolume struct {
	packStage
	client *blockstore.Client
	meta   metapb.MetaClient
}

func withPlainVolume(script func(plainVolume)) func(*stage) {
	return func(st *stage) {
		client, meta, stop := st.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
		defer stop()
		s := plainVolume{packStage{stage: st}, client, meta}
		f := s.createFilled(client, meta, "/damaged")
		s.v = &volume{path: f.Path, file: f.Id}
		script(s)
		s.need(s.ask(func(ctx context.Context, admin metapb.MetaClient) error {
			_, err := admin.Remove(ctx, &metapb.RemoveRequest{Path: f.Path})
			return err
		}))
	}
}

// holders returns the members of the volume's only chunk.
func (s plainVolume) holders() (members []*chunkServer) {
	var c fsm.Chunk
	s.view(func(v *fsm.View) { v.Chunk(fsm.ChunkKey{File: s.v.file}, &c) })
	for _, id := range c.Insync {
		members = append(members, s.server(id))
	}
	return members
}

func (s plainVolume) device() block.Device {
	dev, err := s.client.Open(context.Background(), s.v.path, blockstore.OpenOptions{})
	s.need(err)
	return dev
}

func (s plainVolume) writeDurably(dev block.Device, off int64, data []byte) {
	write := blocktest.Write(off, data)
	write.Flags = block.FUA
	blocktest.Do(dev, write)
	s.need(write.Err)
}

func (s plainVolume) snapshotOfPlain() *volumeSnapshot {
	sn := &volumeSnapshot{id: []byte("a plain snapshot")}
	_, err := s.meta.Snapshot(context.Background(), &metapb.SnapshotRequest{Paths: []string{s.v.path}, Ids: [][]byte{sn.id}, Name: "s"})
	s.need(err)
	return sn
}

func (s plainVolume) hasKeptBlocks() (has bool) {
	s.view(func(v *fsm.View) { has = slices.Contains(v.LostWrites().Torn(), s.v.file) })
	return has
}

func TestTheWarningAboutKeptBlocksEndsWhenNothingReadsThem(t *testing.T) {
	const first, second = 5, 9
	other := slices.Clone(filled()[:block.Size])
	for i := range other {
		other[i] ^= 0x55
	}
	for _, snapshot := range []bool{false, true} {
		playWithoutFindings(t, 1, withPlainVolume(func(s plainVolume) {
			m := s.holders()
			s.whileStopped(m, func() {}) // empties the journals, which would restore the blocks
			dev := s.device()
			s.writeDurably(dev, 0, other)
			s.whileStopped(m, func() {
				for _, server := range m {
					for _, b := range []int64{first, second} {
						s.damageFile(server, fsm.ChunkKey{File: s.v.file}, 0, chunkdamage.Named("data bit flipped"), b)
					}
				}
			})
			stays := func(when string) {
				if time.Sleep(5 * time.Second); !s.hasKeptBlocks() {
					s.wrong("the warning has ended %s", when)
				}
			}
			s.until("the blocks are kept", s.hasKeptBlocks)
			s.writeDurably(dev, first*block.Size, filled()[first*block.Size:][:block.Size]) // the data that it had
			stays("while a block is left")
			s.writeDurably(dev, second*block.Size, other[:512])
			stays("after a write of one sector")
			var taken *volumeSnapshot
			if snapshot {
				taken = s.snapshotOfPlain()
			}
			s.writeDurably(dev, second*block.Size, other)
			if snapshot {
				stays("while a snapshot has the block")
				s.removeSnapshot(taken)
			}
			s.until("the warning ends", func() bool { return !s.hasKeptBlocks() })
			s.need(dev.Close())
		}))
	}
}
