package disk

import "testing"

func TestWritesAreAnnouncedForAWhileAfterAStall(t *testing.T) {
	var s stalls
	s.seen(stallThreshold - 1)
	if s.expected() {
		t.Error("after a quick write")
	}
	s.seen(stallThreshold)
	for n := range stallMemory {
		if !s.expected() {
			t.Fatalf("forgotten after %d writes", n)
		}
		s.seen(0)
	}
	if s.expected() {
		t.Error("remembered for ever")
	}
}
