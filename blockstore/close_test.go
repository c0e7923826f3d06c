package blockstore

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

func TestARenewalThatMeetsACloseDoesNotSpoilIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.open(t, OpenOptions{})
		if err := write(v, 0, 1); err != nil {
			t.Fatal(err)
		}
		k.meta.set(func() { k.meta.closing = v.c.renew })
		if err := v.Close(); err != nil || !k.meta.clean {
			t.Errorf("closed cleanly: %v, %v", k.meta.clean, err)
		}
		k.meta.set(func() { k.meta.closing = nil })
		if err := v.c.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestAnEvictedVolumeGivesItsLeaseBackUnclean(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.open(t, OpenOptions{})
		if err := write(v, 0, 1); err != nil {
			t.Fatal(err)
		}
		v.c.renewed(v.c.held(), v.c.leaseNow(), &metapb.RenewReply{Lost: []uint64{v.file}})
		if err := v.Close(); !errors.Is(err, block.ErrLostLease) {
			t.Errorf("%v, want ErrLostLease", err)
		}
		if k.meta.holder != 0 || k.meta.clean {
			t.Errorf("holder %v, clean: %v", k.meta.holder, k.meta.clean)
		}
		if err := v.c.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestAClientThatIsClosedDuringAnOpenKeepsNoLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		c := k.client(t)
		k.meta.opening = func() {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		}
		if _, err := c.Open(t.Context(), "/demo", OpenOptions{}); !errors.Is(err, ErrClientClosed) {
			t.Errorf("%v, want ErrClientClosed", err)
		}
		if k.meta.holder != 0 {
			t.Error("others have to wait until the lease ends")
		}
	})
}

// What the metadata servers say about the older volume must not be applied to the newer one.
func TestAVolumeOpenedAgainByItsClientEndsTheOlderOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 8 { // the order in which the volumes are looked at differs
			k := newCluster(3, testSize, 3, 2)
			older := k.open(t, OpenOptions{})
			newer, err := older.c.Open(t.Context(), "/demo", OpenOptions{})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * renewInterval)
			if !older.lease.lost.Load() || newer.lease.lost.Load() {
				t.Errorf("the older has lost its lease: %v, the newer: %v", older.lease.lost.Load(), newer.lease.lost.Load())
			}
			_ = older.c.Close()
		}
	})
}

func TestACloseReportsTheDamageThatWasRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		bad := k.damage(0)
		k.meta.set(func() { k.meta.electing = time.Second })
		if err := holds(v, 0, 1); err != nil {
			t.Fatal(err)
		}
		if err := v.Close(); err != nil {
			t.Error(err)
		}
		if slices.Contains(k.insync(0), bad) {
			t.Error("a damaged replica is still in sync")
		}
		k.end(v)
	})
}

// The map changes between the read and the report, as another server is dropped.
func TestDamageIsReportedThoughTheMapMovesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(4, testSize, 4, 1)
		v := k.written(t, OpenOptions{})
		bad := k.damage(0)
		k.meta.set(func() { k.meta.down = true })
		if err := holds(v, 0, 1); err != nil {
			t.Fatal(err)
		}
		k.meta.set(func() {
			k.meta.down = false
			other := slices.IndexFunc(k.servers, func(s *fakeServer) bool { return s.id != bad })
			k.meta.drop(k.meta.chunks[0], k.servers[other].id)
			v.applyMap(cloneChunk(k.meta.chunks[0]))
		})
		time.Sleep(time.Second)
		if slices.Contains(k.insync(0), bad) {
			t.Error("a damaged replica is still in sync")
		}
		k.end(v)
	})
}

// damage makes the replica that is read first fail its checksum.
func (k *cluster) damage(index uint32) (server uint32) {
	bad := k.preferred(index)
	bad.set(func() { bad.replica(index).corrupt = map[uint32]bool{0: true} })
	return bad.id
}

// A server with a dead disk keeps its connections, but refuses all requests. The guest of a live
// migration waits for the close.
func TestACloseDoesNotWaitForAServerThatRefusesRequests(t *testing.T) {
	for _, droppedAlready := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			k := newCluster(3, testSize, 3, 2)
			v := k.open(t, OpenOptions{})
			defer k.end(v)
			if err := errors.Join(write(v, 0, 1), v.flushOwn(t.Context())); err != nil {
				t.Fatal(err)
			}
			faulty := k.servers[1]
			faulty.set(func() { faulty.admitted = false })
			if droppedAlready {
				k.meta.set(func() { k.meta.drop(k.meta.chunks[0], faulty.id) })
			}
			start := time.Now()
			if err := v.Close(); err != nil || time.Since(start) > callDeadline {
				t.Errorf("dropped already: %v; closed after %v with error %v, want a clean close within %v", droppedAlready, time.Since(start), err, callDeadline)
			}
		})
	}
}
