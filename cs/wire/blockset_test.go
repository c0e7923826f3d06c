package wire

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
)

func TestABlockRangeHasExactlyItsBlocks(t *testing.T) {
	for first := uint32(0); first < 2*readBlocks; first += 7 {
		for n := uint32(1); n <= readBlocks; n += 5 {
			var want BlockSet
			for i := range n {
				want.Add(first + i)
			}
			s, found := BlockRange(first, first+n-1), uint32(0)
			for no, ok := s.Next(0); ok && s.Has(no); no, ok = s.Next(no + 1) {
				found++
			}
			if s != want || found != n {
				t.Fatalf("%d blocks from %d: %x with %d blocks, want %x", n, first, s, found, want)
			}
		}
	}
}

// More reads are sent at once than the in-process transport has buffers for.
func TestAReadLeavesSkippedBlocksUntouched(t *testing.T) {
	const bs, damaged = chunk.BlockSize, 70
	for _, network := range []string{"tcp", "secure", "in-process"} {
		t.Run(network, func(t *testing.T) {
			f, r := newFixture(t, nil), rand.New(rand.NewPCG(1, 2))
			var c interface{ Send([]*Call) }
			disk := append(make([]byte, 50*bs), random(1, MaxData)...)
			if network == "in-process" {
				n := f.inProcess(Hello{})
				must(t, n.Conn, writeCall(50*bs, disk[50*bs:]))
				c = n
			} else {
				f = newFixtureOn(t, network, nil)
				n := f.dial(Hello{Session: 1, Server: 1025})
				must(t, n, writeCall(50*bs, disk[50*bs:]))
				c = n
			}
			f.engine.Damage(testChunk, 2, damaged, store.Sound)
			calls, back := make([]*Call, 2*maxDirectBuffers), make(collector, 2*maxDirectBuffers)
			for i := range calls {
				call := newCall(OpRead, uint32(r.IntN(50))*bs, uint32(readBlocks-i*15)*bs)
				call.Dst, call.Done = bytes.Repeat([]byte{9}, int(call.Length)), back
				call.Skip = BlockSet{r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64()}
				call.Skip.Add(damaged)
				calls[i] = call
			}
			c.Send(calls)
			for range calls {
				call := <-back
				want := bytes.Clone(disk[call.Offset:][:call.Length])
				for at := uint32(0); at < call.Length; at += bs {
					if call.Skip.Has((call.Offset + at) / bs) {
						copy(want[at:], bytes.Repeat([]byte{9}, bs))
					}
				}
				if call.Err != nil || call.Status != OK || !bytes.Equal(call.Dst, want) {
					t.Errorf("%d bytes at %d: %v, %v, or wrong data", call.Length, call.Offset, call.Err, call.Status)
				}
			}
		})
	}
}
