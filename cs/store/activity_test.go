package store

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// slowSync is a file whose sync waits until the test lets it go.
type slowSync struct {
	disk.File
	begun, let chan struct{}
	ended      *atomic.Bool
}

func (f slowSync) Sync() error {
	if !f.ended.Load() {
		close(f.begun)
	}
	<-f.let
	f.ended.Store(true)
	return f.File.Sync()
}

// Data whose sync is still in progress are not durable. If a chunk left the activity log then, it
// would not be unverified after a power cut.
func TestNothingIsPromisedWhileASyncIsUnderWay(t *testing.T) {
	for name, promise := range map[string]func(s *Store) error{
		"clean":        func(s *Store) error { return s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 1}}) },
		"its rebuild":  func(s *Store) error { return s.SyncReplica(idA, 2) },
		"its promoted": func(s *Store) error { return s.Promote(idA, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := memStore(t, idB)
			at := access
			if name == "clean" {
				prepared(t, s, idA)
			} else {
				must(t, errors.Join(s.Prepare([]Preparation{rebuilt(idA, 2, 1)})...))
				at = atVersion(2)
			}
			must(t, write(s, idA, at, 0, pattern(1, bs)))
			r := s.lookup(idA)
			f := slowSync{begun: make(chan struct{}), let: make(chan struct{}), ended: &atomic.Bool{}}
			r.mu.Lock()
			plain := r.top().f
			f.File = plain
			r.top().f = f
			r.mu.Unlock()
			flushed := make(chan error)
			go func() { flushed <- s.Flush(7, 1) }()
			<-f.begun
			r.mu.Lock()
			r.top().f = plain // for later syncs
			r.mu.Unlock()
			time.AfterFunc(20*time.Millisecond, func() { close(f.let) })
			must(t, promise(s))
			if !f.ended.Load() {
				t.Error("it was promised before")
			}
			must(t, <-flushed)
		})
	}
}

// An intent in the database does not count as damage.
func TestADatabaseWithAnAtomicWriteIsSound(t *testing.T) {
	dir := t.TempDir() + "/cs"
	created(t, disk.OS{}, dir)
	s := opened(t, disk.OS{}, dir, Options{})
	prepared(t, s, idA)
	in := intent{first: 0, codes: make([]uint32, 64), data: make([]byte, 64*bs)}
	for i := range in.codes {
		in.codes[i] = chunk.BlockSum(idA, uint32(i), in.data[:bs])
	}
	must(t, s.db.commit(disk.Change{Key: idKey(kindIntent, idA), Value: in.encode()}))
	must(t, s.Close())
	if _, err := Check(disk.OS{}, dir, func(Problem) {}); err != nil {
		t.Error(err)
	}
}

// R8: if a replica was reported as partly bad before, a later loss of data is still recorded.
func TestAReplicaThatLosesDataAfterABadBlockIsNotBelieved(t *testing.T) {
	s, m, _ := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, 2*bs)))
	must(t, s.Flush(7, 1))
	flip(t, m, s.layerName(idA, 1), dataAt(0))
	wantErr(t, write(s, idA, access, 512, pattern(2, 512)), storeapi.ErrCorrupt{Block: 0})
	must(t, write(s, idA, access, bs, pattern(3, bs)))
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	wantErr(t, s.Flush(7, 1), storeapi.ErrIO)
	m.Fails(nil)
	_ = s.Close()
	s = opened(t, m, "cs", Options{})
	if got := inventory(s)[idA].State; got != Stale {
		t.Errorf("its state is %d", got)
	}
	must(t, s.Close())
}

// A sync may hang until the replica is no member any more. If it fails then, it fails no client's
// flush, and the replica is no base for a rebuild.
func TestASyncThatFailsAfterADemotionIsOnRecord(t *testing.T) {
	s, m, _ := reportingStore(t, idA, idB)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, s.Demote([]chunk.ID{idA}))
	_ = s.fail(s.lookup(idA), "sync", disk.ErrIO)
	must(t, s.recordFailure(s.lookup(idA)))
	must(t, s.Flush(7, 1))
	_ = s.Close()
	s = opened(t, m, "cs", Options{})
	if !inventory(s)[idA].Damaged {
		t.Error("it would be the base of a rebuild")
	}
	must(t, s.Close())
}

// A block that cannot be read keeps a replica from becoming the source, as long as another replica
// may become it. Otherwise only reads of this block fail.
func TestOneUnreadableBlockDoesNotCloseTheLastReplica(t *testing.T) {
	s, m, _ := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, 4*bs)))
	must(t, s.Flush(7, 1))
	m.Restart(false)
	s = opened(t, m, "cs", Options{})
	m.Fails(func(step disktest.Step) error {
		if step.Op == disktest.OpRead && step.Off == dataAt(1) {
			return disk.ErrIO
		}
		return nil
	})
	wantErr(t, s.ClearUnverified(idA, 4, 0, false, nobody), storeapi.ErrIO)
	must(t, s.ClearUnverified(idA, 4, 0, true, nobody))
	at := atVersion(4)
	wantBytes(t, s, idA, at, 0, pattern(1, 4*bs)[:bs])
	if _, err := readAll(s, idA, at, bs, bs); err == nil {
		t.Error("the bad block is read")
	}
	m.Fails(nil)
	_ = s.Close()
}
