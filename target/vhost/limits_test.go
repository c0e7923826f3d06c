package vhost

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/target/vhost/vhosttest"
)

func TestAChainMayFillTheLargestRing(t *testing.T) {
	const entries = 32768
	_, q := serve(t, newDisk()).connect(vhosttest.Options{QueueSize: entries, SlotBytes: vhosttest.PageSize})
	short := q.Prepare(nil, 0, read(0, 512))
	chain := descriptors{short[0]}
	for range entries - 2 {
		chain = append(chain, short[1])
		short[1].Next++
	}
	q.PutDescriptors(q.Table, append(chain, short[2])...)
	q.AddHead(0)
	if answers(t, q, 1); q.Status(0) != vhosttest.OK {
		t.Errorf("status %d", q.Status(0))
	}
}

func TestTheEventOfTheLogIsAccepted(t *testing.T) {
	g, _ := serve(t, newDisk()).connect(vhosttest.Options{})
	must(t, g.Send(setLogFD, nil))
}

func TestATransferMayExceedTheAdvertisedLimits(t *testing.T) {
	const size = maxTransfer + 3*4096
	r := serve(t, newDisk())
	g, q := r.connect(vhosttest.Options{QueueSize: 2, SlotBytes: size})
	data := q.Data(0)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	want := bytes.Clone(data)
	do(t, q, write(512, size), vhosttest.OK)
	do(t, q, write(diskSize-size+512, size), vhosttest.IOError) // would overlap the first write
	for _, length := range []int64{maxTransfer, size} {
		clear(data)
		if do(t, q, read(512, length), vhosttest.OK); !bytes.Equal(data[:length], want[:length]) {
			t.Errorf("a read of %d bytes has wrong data", length)
		}
	}
	if written := le.Uint32(g.Memory[q.UsedRing+ringEntries+usedEntrySize+4:]); written != size+1 {
		t.Errorf("the used ring reports %d bytes", written)
	}
	r.set(func() {
		r.fails = func(r *block.Request) error { return map[int64]error{0: block.ErrIO}[r.Offset] }
	})
	do(t, q, read(0, size), vhosttest.IOError)
}
