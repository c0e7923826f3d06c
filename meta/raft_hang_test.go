package meta

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/meta/internal/consensus"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/raftstore"
)

// hanging is a disk whose writes block until freed is closed, once hangs is set.
type hanging struct {
	raftstore.Backend
	hangs atomic.Bool
	freed chan struct{}
}

func newHanging() *hanging { return &hanging{freed: make(chan struct{})} }

func (h *hanging) wrap(b raftstore.Backend) raftstore.Backend {
	h.Backend = b
	return h
}

func (h *hanging) StoreLogs(logs []*raft.Log) error {
	if h.hangs.Load() {
		<-h.freed
	}
	return h.Backend.StoreLogs(logs)
}

// A server whose disk hangs stops with the reason, and clients go on with the others.
func TestAServerWhoseDiskHangsFailsAndSaysWhy(t *testing.T) {
	c := found(t, 3)
	old := c.leader()
	c.stop(old)
	d := newHanging()
	s, err := Start(within(t), Config{Dir: c.dirs[old], disk: consensus.Disk{Wrap: d.wrap, Hang: 500 * time.Millisecond}})
	if err != nil {
		t.Fatal(err)
	}
	c.running[old] = s
	c.awaitVoters(3)
	d.hangs.Store(true)
	c.create("/f") // the leader sends it to all
	<-s.Failed()
	close(d.freed)
	c.running[old] = nil
	if err := s.Close(); !errors.Is(err, raftstore.ErrHangs) {
		t.Errorf("%v, want ErrHangs", err)
	}
	if _, err := c.client().Lookup(within(t), &metapb.LookupRequest{Path: "/f"}); err != nil {
		t.Error(err)
	}
}

func TestCloseWaitsForABusyDiskUnlessTheServerHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed := make(chan struct{})
		closeAfter := func(sync time.Duration) error {
			done := make(chan error, 1)
			defer time.AfterFunc(sync, func() { done <- nil }).Stop()
			return awaitClose(done, failed)
		}
		busy, hung := closeAfter(20*time.Second), closeAfter(time.Hour)
		close(failed)
		if broken := closeAfter(20 * time.Second); busy != nil || hung != ErrSlow || broken != ErrSlow {
			t.Errorf("busy: %v, hung: %v, failed: %v", busy, hung, broken)
		}
	})
}
