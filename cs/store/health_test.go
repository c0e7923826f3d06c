package store

import (
	"testing"

	"pstorage/cs/chunk"
)

func TestReplicasAreCountedWhileOneIsLocked(t *testing.T) {
	s, _ := memStore(t, idA, idB)
	must(t, s.Remove([]chunk.ID{idB}))
	s.Prepare([]Preparation{{ID: idB}}) // invalid
	r := s.lookup(idA)
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := s.ReplicaCount(); n != 1 {
		t.Errorf("%d replicas, want 1", n)
	}
}
