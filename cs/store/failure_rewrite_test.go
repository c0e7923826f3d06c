package store

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// unsyncable is a store with 16 blocks. A sync has failed before the last 8 were flushed.
func unsyncable(t *testing.T, o Options) (*Store, *disktest.Mem) {
	m := disktest.NewMem(1)
	created(t, m, "cs")
	s := opened(t, m, "cs", o)
	prepared(t, s, idA)
	must(t, write(s, idA, access, 0, pattern(1, 16*bs)))
	must(t, s.Flush(7, 1))
	must(t, write(s, idA, access, 8*bs, pattern(2, 8*bs)))
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	wantErr(t, s.Flush(7, 1), storeapi.ErrIO)
	return s, m
}

// afterSyncFailed is the content that such a store must have.
func afterSyncFailed() []byte { return append(pattern(1, 16*bs)[:8*bs:8*bs], pattern(2, 8*bs)...) }

// repaired repairs the replica as the last one of its chunk.
func repaired(s *Store) (Verified, error) {
	return s.Verify(idA, atOnce, &Mending{Member: nobody, Version: 1})
}

func TestTheLastReplicaIsRewrittenWhenItsSyncHasFailed(t *testing.T) {
	s, m := unsyncable(t, Options{})
	_, err := repaired(s)
	wantErr(t, err, storeapi.ErrIO) // the disk has not recovered
	m.Fails(nil)
	_, err = s.Verify(idA, atOnce, nil) // the store does not know that this is the last replica
	if err == nil {
		t.Error("a failed replica is verified")
	}
	v, err := repaired(s)
	must(t, err)
	if v.Bad != 0 || v.Blocks != 16 {
		t.Errorf("%+v", v)
	}
	if got := inventory(s)[idA]; got.State != InSync || got.Damaged {
		t.Errorf("the replica is %+v", got)
	}
	wantBytes(t, s, idA, access, 0, afterSyncFailed())
	must(t, write(s, idA, access, 0, pattern(3, bs)))
	must(t, s.Flush(7, 1))
	must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 1}}))
	m.Kill()
	_ = s.Close()
	m.Forgets(true)
	m.Restart(true)
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	wantBytes(t, s, idA, access, 0, append(pattern(3, bs), afterSyncFailed()[bs:]...))
}

// A change that fails at any of its steps must not cost the other blocks of the replica.
func TestTheLastReplicaIsRewrittenWhenAWriteHasFailed(t *testing.T) {
	for name, change := range map[string]func(*Store) error{
		"overwrite":   func(s *Store) error { return write(s, idA, access, 4*bs, pattern(2, 4*bs)) },
		"first write": func(s *Store) error { return write(s, idA, access, 8*bs, pattern(2, 4*bs)) },
		"discard":     func(s *Store) error { return s.Zero(idA, access, 4*bs, 4*bs, false) },
	} {
		for good := range 2 {
			t.Run(fmt.Sprint(name, " after step ", good), func(t *testing.T) {
				s, m := memStore(t, idA)
				defer s.Close()
				must(t, write(s, idA, access, 0, pattern(1, 8*bs)))
				must(t, s.Flush(7, 1))
				left := good
				m.Fails(func(step disktest.Step) error {
					if (step.Op == disktest.OpWrite || step.Op == disktest.OpPunch) && strings.Contains(step.Name, "00000000.") {
						if left--; left < 0 {
							return disk.ErrIO
						}
					}
					return nil
				})
				wantErr(t, change(s), storeapi.ErrIO)
				_, err := repaired(s)
				wantErr(t, err, storeapi.ErrIO) // the disk has not recovered
				m.Fails(nil)
				_, err = repaired(s)
				must(t, err)
				wantBytes(t, s, idA, access, 0, pattern(1, 8*bs)[:4*bs])
				l := s.lookup(idA).top()
				for block := range uint32(12) {
					if hole, _ := l.f.Hole(l.offset(block), bs); !hole && !chunk.HasData(l.code(block)) {
						t.Errorf("block %d has data without a code", block)
					}
				}
				must(t, change(s))
				must(t, s.Flush(7, 1))
			})
		}
	}
}

// The disk may recover after the last attempt. But after a restart, the store does not know any
// more which data belong there.
func TestTheLastReplicaIsRewrittenBeforeTheStoreIsClosed(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		s, m := memStore(t, idA, idB)
		must(t, write(s, idA, access, 0, pattern(1, 8*bs)))
		must(t, write(s, idB, access, 0, pattern(2, bs)))
		failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
		wantErr(t, s.syncLayer(s.lookup(idA).top()), storeapi.ErrIO)
		_, err := repaired(s)
		wantErr(t, err, storeapi.ErrIO)
		m.Fails(nil)
		must(t, s.Close())
		m.Forgets(true)
		m.Restart(true)
		s = opened(t, m, "cs", Options{})
		defer s.Close()
		if got := inventory(s)[idA]; got.State != InSync || got.Unverified != Sound || !got.Damaged {
			t.Errorf("the replica is %+v", got)
		}
		wantBytes(t, s, idA, access, 0, pattern(1, 8*bs))
		wantBytes(t, s, idB, access, 0, pattern(2, bs))
	})
}

// A sync may have failed because the disk is full. Pages of the table without codes must then get
// no space.
func TestTheLastReplicaIsRewrittenOnAFullDisk(t *testing.T) {
	s, m := memStore(t)
	defer s.Close()
	p := preparation(idA)
	p.Blocks = 4 * tablePage
	must(t, errors.Join(s.Prepare([]Preparation{p})...))
	must(t, write(s, idA, access, 0, pattern(1, 16*bs)))
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	wantErr(t, s.Flush(7, 1), storeapi.ErrIO)
	m.Fails(nil)
	limited(t, m, s, 0)
	_, err := repaired(s)
	must(t, err)
	wantBytes(t, s, idA, access, 0, pattern(1, 16*bs))
}

// The result is the same if the cache found the failure, because too many files were open.
func TestTheLastReplicaIsRewrittenWhenClosingItsFileHasFailed(t *testing.T) {
	s, m, _ := reportingStore(t, idA, idB)
	s.cache.maxFiles = 1
	must(t, write(s, idA, access, 0, pattern(1, 8*bs)))
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	must(t, write(s, idB, access, 0, pattern(2, bs)))
	if !s.lookup(idA).failed.Load() {
		t.Fatal("the file is still open")
	}
	m.Fails(nil)
	_, err := repaired(s)
	must(t, err)
	must(t, s.Flush(7, 1))
	m.Forgets(true)
	s = cut(t, m, s, 1)
	wantBytes(t, s, idA, access, 0, pattern(1, 8*bs))
}

// The result is also the same if there was too little memory for tables.
func TestTheLastReplicaIsRewrittenWhenTablesWereShort(t *testing.T) {
	ids := []chunk.ID{idA}
	for i := range uint32(2 * dirtyTables) {
		ids = append(ids, chunk.ID{File: 7, Index: 1 + i})
	}
	for n := 1; n < len(ids); n++ {
		s, m := memStore(t, ids...)
		s.cache.maxTables = testBlocks * chunk.CodeSize
		must(t, write(s, idA, access, 0, pattern(1, 8*bs)))
		failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
		for _, id := range ids[1 : 1+n] {
			must(t, write(s, id, access, 0, pattern(2, bs)))
		}
		if s.cache.tables.Load() > (dirtyTables+1)*s.cache.maxTables {
			t.Errorf("%d bytes of tables are in memory", s.cache.tables.Load())
		}
		wantErr(t, s.Flush(7, 1), storeapi.ErrIO)
		m.Fails(nil)
		_, err := repaired(s)
		must(t, err)
		wantBytes(t, s, idA, access, 0, pattern(1, 8*bs))
	}
}

func TestWhatTheKernelHasDroppedStaysBad(t *testing.T) {
	s, m := unsyncable(t, Options{})
	m.Fails(nil)
	l := s.lookup(idA).top()
	if _, err := l.f.WriteAt(pattern(1, 16*bs)[9*bs:10*bs], dataAt(9)); err != nil { // the disk's own
		t.Fatal(err)
	}
	v, err := repaired(s)
	must(t, err)
	if v.Bad != 1 || v.Mended != 0 {
		t.Errorf("%+v", v)
	}
	_, err = readAll(s, idA, access, 9*bs, bs)
	wantErr(t, err, storeapi.ErrCorrupt{Block: 9})
	wantBytes(t, s, idA, access, 10*bs, afterSyncFailed()[10*bs:])
	must(t, s.Close())
}

func TestWhatHasFailedOtherwiseOrIsNoMemberIsNotRewritten(t *testing.T) {
	for name, spoil := range map[string]func(*Store, *disktest.Mem) error{
		"a merge has failed, too": func(s *Store, _ *disktest.Mem) error { _ = s.fail(s.lookup(idA), "merge", disk.ErrIO); return nil },
		"it was dropped":          func(s *Store, _ *disktest.Mem) error { return s.Demote([]chunk.ID{idA}) },
		"its table is not known": func(s *Store, _ *disktest.Mem) error {
			_ = s.failSync(s.lookup(idA).top(), false, disk.ErrIO)
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, m := unsyncable(t, Options{})
			m.Fails(nil)
			must(t, spoil(s, m))
			if v, err := repaired(s); err == nil {
				t.Errorf("%+v", v)
			}
			if _, err := readAll(s, idA, access, 0, bs); err == nil {
				t.Error("it serves")
			}
			_ = s.Close()
		})
	}
}

// Flushed data may be only in the journal, which frees its space once the replica's failure is
// recorded.
func TestWhatTheJournalHadIsRewrittenToo(t *testing.T) {
	s, m := journaledStore(t, journalSize, Options{}, idA)
	must(t, write(s, idA, access, 0, pattern(1, 8*bs)))
	must(t, s.Flush(7, 1))
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	must(t, s.checkpoint())
	m.Fails(nil)
	wantErr(t, s.Flush(7, 1), storeapi.ErrIO)
	_, err := repaired(s)
	must(t, err)
	must(t, write(s, idA, access, 0, pattern(2, bs)))
	must(t, s.Flush(7, 1))
	m.Forgets(true)
	s = cut(t, m, s, 1)
	wantBytes(t, s, idA, access, 0, append(pattern(2, bs), pattern(1, 8*bs)[bs:]...))
}

// A flush skips the layers of a replica that has failed by then.
func TestLayersThatAFailedFlushHasLeftOutAreSyncedToo(t *testing.T) {
	for _, again := range []bool{false, true} {
		m := disktest.NewMem(1)
		created(t, m, "cs")
		s := opened(t, m, "cs", Options{})
		prepared(t, s, idA)
		above := storeapi.Access{Epoch: 1, Version: 1, Layer: 4}
		must(t, write(s, idA, access, 0, pattern(1, 2*bs)))
		must(t, write(s, idA, above, bs, pattern(2, bs)))
		failing(m, disktest.OpSync, "00000000.00000001", disk.ErrIO)
		wantErr(t, s.syncLayer(s.lookup(idA).layer(1)), storeapi.ErrIO)
		wantErr(t, s.Flush(7, 1), storeapi.ErrIO)
		if again {
			failing(m, disktest.OpSync, "00000000.00000004", disk.ErrIO)
			_, err := repaired(s)
			wantErr(t, err, storeapi.ErrIO)
		}
		m.Fails(nil)
		_, err := repaired(s)
		must(t, err)
		must(t, write(s, idA, above, 2*bs, pattern(3, bs)))
		must(t, s.Flush(7, 1))
		m.Forgets(true)
		s = cut(t, m, s, 1)
		wantBytes(t, s, idA, above, 0, append(append(pattern(1, 2*bs)[:bs:bs], pattern(2, bs)...), pattern(3, bs)...))
	}
}

// Two layers are synced at once, and one fails long before the other.
func TestASyncUnderWayMayFailWhileAReplicaIsRewritten(t *testing.T) {
	s, m := memStore(t, idA)
	above := storeapi.Access{Epoch: 1, Version: 1, Layer: 4}
	must(t, write(s, idA, access, 0, pattern(1, 2*bs)))
	must(t, write(s, idA, above, bs, pattern(2, bs)))
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	r := s.lookup(idA)
	lower, upper := r.layer(1), r.layer(4)
	failed, end, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		_ = upper.sync.do(func() error {
			upper.dirty.Store(false)
			err := upper.f.Sync()
			close(failed)
			<-end // no error is known until then
			return s.failSync(upper, true, err)
		})
	}()
	<-failed
	wantErr(t, s.syncLayer(lower), storeapi.ErrIO)
	must(t, s.recordFailure(r))
	over := sync.OnceFunc(func() { close(end); <-ended })
	m.Fails(func(st disktest.Step) error {
		if st.Op == disktest.OpCommit { // all layers were checked
			over()
		}
		return nil
	})
	done := make(chan error, 1)
	go func() {
		_, err := repaired(s)
		done <- err
	}()
	for waits := false; !waits && len(done) == 0; runtime.Gosched() {
		upper.sync.mu.Lock()
		waits = upper.sync.next != nil
		upper.sync.mu.Unlock()
	}
	over()
	must(t, <-done)
	must(t, s.Flush(7, 1))
	m.Forgets(true)
	s = cut(t, m, s, 1)
	wantBytes(t, s, idA, above, 0, append(pattern(1, 2*bs)[:bs:bs], pattern(2, bs)...))
}

// If a layer's sync is skipped because that of another one has failed, the layer still has to be
// synced.
func TestALayerThatWaitedWhileAnotherFailedIsSyncedToo(t *testing.T) {
	s, m := memStore(t, idA)
	above := storeapi.Access{Epoch: 1, Version: 1, Layer: 4}
	must(t, write(s, idA, access, 0, pattern(1, 2*bs)))
	must(t, write(s, idA, above, bs, pattern(2, bs)))
	r := s.lookup(idA)
	lower, upper := r.layer(1), r.layer(4)
	upper.open().syncing.Lock() // as by a write that syncs the layer itself
	second := make(chan error)
	go func() { second <- s.syncLayer(upper) }()
	for upper.dirty.Load() {
		runtime.Gosched()
	}
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	wantErr(t, s.syncLayer(lower), storeapi.ErrIO)
	m.Fails(nil)
	upper.open().syncing.Unlock()
	wantErr(t, <-second, storeapi.ErrIO)
	_, err := repaired(s)
	must(t, err)
	must(t, s.Flush(7, 1))
	m.Forgets(true)
	s = cut(t, m, s, 1)
	wantBytes(t, s, idA, above, 0, append(pattern(1, 2*bs)[:bs:bs], pattern(2, bs)...))
}

// A write or a discard above a frozen layer may need a sync of its own. Its failure is like that of
// any other sync, unless it was to make a hole durable: a rewrite could not restore that.
func TestTheLastReplicaIsRewrittenWhenASyncOverAFrozenLayerHasFailed(t *testing.T) {
	above := storeapi.Access{Epoch: 1, Version: 1, Layer: 2}
	for name, c := range map[string]struct {
		change func(s *Store) error
		want   error
	}{
		"a discard": {func(s *Store) error {
			s.space.full() // otherwise it needs no sync
			return s.Zero(idA, above, 0, bs, false)
		}, nil},
		"a write": {func(s *Store) error { return write(s, idA, above, bs, pattern(3, bs)) }, nil},
		"a hole":  {func(s *Store) error { return write(s, idA, above, 2*bs, pattern(3, bs)) }, storeapi.ErrIO},
	} {
		t.Run(name, func(t *testing.T) {
			s, m := memStore(t, idA)
			must(t, write(s, idA, access, 0, pattern(1, 4*bs)))
			must(t, write(s, idA, above, 0, pattern(2, bs)))
			must(t, s.Zero(idA, above, bs, bs, false))
			l := s.lookup(idA).top()
			_, err := l.f.WriteAt(pattern(4, bs), l.offset(2)) // its code was lost with the power
			must(t, err)
			must(t, s.Flush(7, 1))
			failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
			wantErr(t, c.change(s), storeapi.ErrIO)
			m.Fails(nil)
			_, err = repaired(s)
			if wantErr(t, err, c.want); err == nil {
				must(t, c.change(s))
				wantBytes(t, s, idA, above, 3*bs, pattern(1, 4*bs)[3*bs:])
			}
		})
	}
}
