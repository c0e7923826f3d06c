package recovery

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
)

func TestSlotsComeInOrderAndTheUrgentWaitForNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s slots
		take := func(urgent bool) (release func()) {
			release, err := s.take(context.Background(), slot{kind: sourceSlot, server: 1, urgent: urgent}, 1)
			if err != nil {
				t.Error(err)
			}
			return release
		}
		release := take(false)
		var order []string
		for _, name := range []string{"first", "second", "third"} {
			go func() {
				defer take(false)()
				order = append(order, name)
			}()
			synctest.Wait()
		}
		urgent := take(true)
		if n := s.pulledFrom(1); n != 2 || len(order) > 0 {
			t.Errorf("%d pull, and %q have had their turn", n, order)
		}
		urgent()
		urgent() // does nothing
		release()
		synctest.Wait()
		if want := []string{"first", "second", "third"}; !slices.Equal(order, want) || len(s.inUse)+len(s.wake) > 0 {
			t.Errorf("in the order %q, want %q; %d left", order, want, len(s.inUse)+len(s.wake))
		}
	})
}

func TestAQueuedMoveDoesNotKeepAFreeSlotFromARebuild(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const moveLimit, rebuildLimit = 1, 2
		var s slots
		which := slot{kind: sourceSlot, server: 1}
		for _, limit := range []int{rebuildLimit, rebuildLimit, moveLimit, rebuildLimit} {
			go func() { _, _ = s.take(t.Context(), which, limit) }()
			synctest.Wait()
		}
		s.give(which)
		synctest.Wait()
		if n := s.pulledFrom(1); n != rebuildLimit {
			t.Errorf("%d slots are in use, want %d", n, rebuildLimit)
		}
	})
}
