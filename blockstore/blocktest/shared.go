package blocktest

import (
	"context"

	"pstorage/blockstore/block"
)

// Shared is a block.Shared that hands its connections and its writes to a test.
type Shared struct {
	block.Device
	Joined chan block.Connection
	Writes chan *block.Request // the test completes them
}

// NewShared returns a Shared that passes all other requests to d.
func NewShared(d block.Device) *Shared {
	return &Shared{Device: d, Joined: make(chan block.Connection, 16), Writes: make(chan *block.Request, 16)}
}

// Join implements block.Shared.
func (s *Shared) Join(_ context.Context, c block.Connection) (leave func(), err error) {
	s.Joined <- c
	return func() {}, nil
}

// Submit implements block.Device.
func (s *Shared) Submit(batch []*block.Request) {
	for i, r := range batch {
		if block.Modifies(r) {
			s.Writes <- r
		} else {
			s.Device.Submit(batch[i : i+1])
		}
	}
}
