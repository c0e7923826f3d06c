package recovery_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// snapshot gives the file a layer on top of the one that it has.
func (c *scene) snapshot(layer uint32) {
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{{
		File: c.v.File, Epoch: c.v.Epoch, Client: c.v.ID.Id,
		Snapshot: &fsmpb.Snapshot{Id: slices.Repeat([]byte{byte(layer)}, fsm.SnapshotIDSize), Layer: layer}}}}}})
}

// pulls starts the third server, and returns the layers of each chunk that it is told to pull,
// until all chunks are rebuilt. It calls see with each command, one at a time.
func (c *scene) pulls(see func(*metapb.Command)) (layers [][]uint32) {
	var mu sync.Mutex
	c.s[2].Hook(func(m *metapb.Command) error {
		mu.Lock()
		defer mu.Unlock()
		see(m)
		if m.GetPull() != nil {
			layers = append(layers, m.GetPull().Layers)
		}
		return nil
	})
	c.s[2].Start()
	c.Within(10*time.Second, "rebuilt", func() bool { return c.whole(0, 1, 2) })
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(layers)
}

// R11: if a layer begins between the plan of a rebuild and the bump, at first only the members in
// sync get its writes, so the target pulls it too.
func TestALayerThatBeginsBeforeTheBumpIsPulledToo(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[2].Stop()
		c.drop(t, 2)
		begun := false
		pulled := c.pulls(func(m *metapb.Command) {
			if m.GetPrepare() != nil && !begun {
				begun = true
				c.snapshot(1)
			}
		})
		if len(pulled) != chunks {
			t.Fatalf("%d pulls of %d chunks", len(pulled), chunks)
		}
		for _, layers := range pulled {
			if !slices.Equal(layers, []uint32{1, 2}) {
				t.Errorf("layers %v are pulled", layers)
			}
		}
	})
}

// The source may have merged the layer of a deleted snapshot already. The target has to know that
// the layer is gone: otherwise a client that still has the snapshot open would read zeros there.
func TestALayerThatIsToBeMergedIsNotPulledByItself(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.snapshot(1)
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_DeleteSnapshot{DeleteSnapshot: &fsmpb.DeleteSnapshot{Id: slices.Repeat([]byte{1}, fsm.SnapshotIDSize)}}})
		c.s[2].Stop()
		c.drop(t, 2)
		pulled := c.pulls(func(*metapb.Command) {})
		if len(pulled) != chunks || slices.ContainsFunc(pulled, func(l []uint32) bool { return !slices.Equal(l, []uint32{2}) }) {
			t.Errorf("of %d chunks the layers %v are pulled", chunks, pulled)
		}
	})
}

// Of a layer that begins later the target has every write (R7bump): the rebuild goes on.
func TestASnapshotEndsNoRebuild(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[2].Stop()
		c.drop(t, 2)
		begun := sync.Once{}
		c.s[2].Hook(func(m *metapb.Command) error {
			if m.GetPull() != nil {
				begun.Do(func() { c.snapshot(1) })
			}
			return nil
		})
		c.s[2].Start()
		c.Within(10*time.Second, "rebuilt", func() bool { return c.whole(0, 1, 2) })
		if n := c.s[2].Commands(func(m *metapb.Command) bool { return m.GetPull() != nil }); n != chunks {
			t.Errorf("%d pulls of %d chunks", n, chunks)
		}
	})
}
