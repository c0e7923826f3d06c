package expected

import (
	"errors"
	"testing"

	"pstorage/blockstore/block"
)

// cached is a device with a volatile cache. A power cut takes it back to the last flush that it has
// obeyed.
type cached struct {
	*block.Memory
	saved   []byte
	flushes int
	obeyed  int // how many flushes it obeys

	ignoresFUA bool
}

func (c *cached) Close() error { return nil }

// whole reads or writes the whole device.
func (c *cached) whole(op block.Op, data []byte) {
	r := &block.Request{Op: op, Length: int64(len(data)), Data: data, Done: nobody{}}
	c.Memory.Submit([]*block.Request{r})
}

type nobody struct{}

func (nobody) Complete([]*block.Request) {}

func (c *cached) Submit(batch []*block.Request) {
	for _, r := range batch {
		if r.Op == block.Flush {
			if c.flushes++; c.flushes <= c.obeyed {
				c.whole(block.Read, c.saved)
			}
		}
		if r.Op == block.Write && r.Flags&block.FUA != 0 && !c.ignoresFUA {
			copy(c.saved[r.Offset:], r.Data)
		}
		c.Memory.Submit([]*block.Request{r})
	}
}

func (c *cached) cut() { c.whole(block.Write, c.saved) }

func newCached(obeyed int) *cached {
	return &cached{Memory: block.NewMemory(volumeSize), saved: make([]byte, volumeSize), obeyed: obeyed}
}

func TestACutMayTakeWhatWasNotFlushed(t *testing.T) {
	device := newCached(1 << 30)
	client := serve(t, device)
	v := New(volumeSize, 1)
	v.Cuts = true
	for round := range 3 {
		if err := v.Run(client, 300, nil); err != nil {
			t.Fatal(err)
		}
		if device.flushes == 0 || v.Unflushed() == 0 {
			t.Fatal("the workload is to have flushes, and something not flushed")
		}
		device.cut()
		if err := v.VerifyCut(client); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
	if err := v.Run(client, 300, nil); err != nil {
		t.Fatal(err)
	}
	v.Trims = false // zeros after a trim may also be from before
	for before := v.Writes; v.Writes == before; {
		if err := v.Run(client, 1, nil); err != nil {
			t.Fatal(err)
		}
	}
	device.cut()
	if err := v.Verify(client); !errors.Is(err, ErrWrong) {
		t.Errorf("what was lost counts as there: %v", err)
	}
}

func TestACutThatTakesWhatWasFlushedIsFound(t *testing.T) {
	device := newCached(1)
	client := serve(t, device)
	v := New(volumeSize, 1)
	v.Cuts = true
	if err := v.Run(client, 300, nil); err != nil {
		t.Fatal(err)
	}
	device.cut()
	if err := v.VerifyCut(client); !errors.Is(err, ErrWrong) {
		t.Errorf("flushes were not obeyed, and the checker says %v", err)
	}
}

func TestSmallAndLargeWritesOverwriteEachOther(t *testing.T) {
	for _, ignoresFUA := range []bool{false, true} {
		device := newCached(1 << 30)
		device.ignoresFUA = ignoresFUA
		client := serve(t, device)
		v := New(volumeSize, 1)
		v.Depth, v.Cuts, v.Overlaps = 1, true, &Overlaps{}
		var err error
		for round := 0; round < 10 && err == nil; round++ {
			if err := v.Run(client, 40, nil); err != nil {
				t.Fatal(err)
			}
			device.cut()
			err = v.VerifyCut(client)
		}
		if ignoresFUA && !errors.Is(err, ErrWrong) {
			t.Errorf("the loss of FUA writes was not found: %v", err)
		}
		if !ignoresFUA && (err != nil || v.Overlaps.LargeOverSmall < 10 || v.Overlaps.SmallOverLarge < 10) {
			t.Errorf("%+v, want at least 10 of each: %v", *v.Overlaps, err)
		}
	}
}
