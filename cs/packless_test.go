package cs

import (
	"errors"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire/wiretest"
)

// packless makes an Engine of the one in memory. None of its replicas has a pack.
type packless struct {
	*wiretest.Engine
	t *testing.T
}

// Packing implements Engine. Only a real store can provide the result, so this creates one with an
// empty copy of each replica.
func (e packless) Packing() store.Packing {
	m := disktest.NewMem(1)
	created := store.Create(m, "cs")
	s, err := store.Open(m, "cs", store.Options{})
	if err := errors.Join(created, err); err != nil {
		panic(err) // the caller is not the test's goroutine
	}
	e.t.Cleanup(func() { _ = s.Close() })
	var copies []store.Preparation
	e.Inventory(func(r store.Replica) bool {
		copies = append(copies, store.Preparation{ID: r.ID, Blocks: r.Blocks, Layers: []uint32{1}, Epoch: 1, Version: r.Version, State: store.InSync})
		return true
	})
	if err := errors.Join(s.Prepare(copies)...); err != nil {
		e.t.Error(err)
	}
	return s.Packing()
}

// BumpAll implements Engine.
func (e packless) BumpAll(bumps []store.Bump) (errs []error) {
	for _, b := range bumps {
		errs = append(errs, e.BumpVersions(b.ID.File, 0, []storeapi.ChunkVersion{{Index: b.ID.Index, Version: b.Version}}))
	}
	return errs
}

// CatchUp implements Engine. The simulator tests it with real stores.
func (packless) CatchUp(chunk.ID, storeapi.Access, uint32, []uint32, []byte) error {
	return errors.ErrUnsupported
}

// FinishCatchUp implements Engine.
func (packless) FinishCatchUp(chunk.ID, uint64, uint32, store.Other) error {
	return errors.ErrUnsupported
}

// ReplicaCount implements Engine.
func (e packless) ReplicaCount() (n uint64) {
	for range e.Inventory {
		n++
	}
	return n
}
