package cache

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
)

const fileName = "cache"

var demo = ID{Cluster: [16]byte{1, 2, 3}, File: 7, Created: 1700000000}

// host has a cache on an SSD in memory, under virtual time.
type host struct {
	*Cache
	t       *testing.T
	ssd     *disktest.Mem
	options Options
	// While one of these is set, reads or writes of the SSD wait until it is closed.
	readGate, writeGate atomic.Pointer[chan struct{}]
}

// onHost runs a test with a new cache.
func onHost(t *testing.T, o Options, test func(*host)) {
	synctest.Test(t, func(t *testing.T) {
		o.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
		h := &host{t: t, ssd: disktest.NewMem(1), options: o}
		h.must(h.start())
		test(h)
	})
}

func (h *host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) start() error {
	f, err := h.ssd.Open(fileName)
	if errors.Is(err, fs.ErrNotExist) {
		if f, err = h.ssd.Create(fileName); err == nil {
			err = h.ssd.SyncDir(".")
		}
	}
	if err == nil {
		h.Cache, err = New(gatedFile{f, h}, h.options)
	}
	return err
}

// restart stops the cache clean, cuts the power, and starts the cache again.
func (h *host) restart() {
	h.t.Helper()
	h.must(h.Close(context.Background()))
	h.ssd.Restart(true)
	h.must(h.start())
}

type gatedFile struct {
	disk.File
	h *host
}

func (f gatedFile) ReadAt(p []byte, at int64) (int, error) {
	if gate := f.h.readGate.Load(); gate != nil {
		<-*gate
	}
	return f.File.ReadAt(p, at)
}

func (f gatedFile) WriteAt(p []byte, at int64) (int, error) {
	if gate := f.h.writeGate.Load(); gate != nil {
		<-*gate
	}
	return f.File.WriteAt(p, at)
}

// shut shuts a gate until open is called.
func shut(gate *atomic.Pointer[chan struct{}]) (open func()) {
	c := make(chan struct{})
	gate.Store(&c)
	return func() {
		gate.Store(nil)
		close(c)
		synctest.Wait()
	}
}

// overwrite changes the file behind the cache's back.
func (h *host) overwrite(at int64, data []byte) {
	f, err := h.ssd.Open(fileName)
	h.must(err)
	_, err = f.WriteAt(data, at)
	h.must(errors.Join(err, f.Sync(), f.Close()))
}

// user is a client with an open volume. truth is what the cluster has of it.
type user struct {
	*Volume
	h     *host
	truth []byte
}

func (h *host) open(id ID, epoch uint64, truth []byte) *user {
	return &user{h.Attach(id, Lease{Epoch: epoch}), h, truth}
}

// booted returns a user of a new volume whose reads no longer go to the boot area.
func (h *host) booted(size int64) *user {
	u := h.open(demo, 1, blocktest.Bytes(1, int(size)))
	time.Sleep(bootTime)
	return u
}

type outcome chan bool

func (o outcome) CacheRead(results []Result) {
	for _, r := range results {
		o <- r.Served
	}
}

// Read begins a read as a client does, and reports whether it is a hit.
func (u *user) Read(data []byte, offset int64, done outcome) (hit bool, a Admission) {
	h, a := u.Lookup(data, offset, nil)
	switch {
	case h == nil:
	case h.Copy():
		u.c.Release([]*Hit{h})
		done <- true
	default:
		u.c.Fetch([]*Hit{h}, done)
	}
	return h != nil, a
}

// read reads as a client does, and reports whether the cache has served it. Any wrong byte fails
// the test.
func (u *user) read(offset, length int64) (served bool) {
	u.h.t.Helper()
	data, done, want := make([]byte, length), make(outcome, 1), u.truth[offset:][:length]
	hit, a := u.Read(data, offset, done)
	if !hit {
		u.Fill(a, want, offset)
		synctest.Wait()
		return false
	}
	if served = <-done; served && !bytes.Equal(data, want) {
		u.h.t.Fatalf("wrong data in %d bytes at %d", length, offset)
	}
	return served
}

func (u *user) write(offset int64, data []byte) {
	u.Invalidate(offset, int64(len(data)))
	copy(u.truth[offset:], data)
}

func (u *user) expect(served bool, offset, length int64) {
	u.h.t.Helper()
	if u.read(offset, length) != served {
		u.h.t.Fatalf("%d bytes at %d: served by the cache: %v", length, offset, !served)
	}
}

// warm has the cache admit a range.
func (u *user) warm(offset, length int64) {
	u.h.t.Helper()
	u.read(offset, length)
	u.read(offset, length)
	u.expect(true, offset, length)
}

func TestWhatIsReadTwiceIsAdmitted(t *testing.T) {
	onHost(t, Options{Size: MinSize}, func(h *host) {
		u := h.booted(1 << 20)
		u.expect(false, 56<<10, 16<<10)
		u.expect(false, 80<<10, block.Size) // a neighbour is not the same
		if n := h.Stats().WrittenBytes; n != 0 {
			t.Errorf("%d bytes were admitted at the first read", n)
		}
		u.expect(false, 56<<10, 16<<10)
		u.expect(true, 56<<10, 16<<10)
		u.expect(true, 63<<10, 1536)
		u.expect(false, 56<<10, 20<<10)
		want := Stats{MainSize: 14 * SlotSize, BootSize: 2 * SlotSize, Used: 2 * SlotSize, Checksums: true, Working: true,
			Hits: 2, HitBytes: 16<<10 + 1536, Misses: 4, MissBytes: 56 << 10, WrittenBytes: 20 << 10}
		if got := h.Stats(); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	})
}

func TestLongSequentialReadsArePassedBy(t *testing.T) {
	const size, step = 12 << 20, 128 << 10
	onHost(t, Options{Size: 16 << 20}, func(h *host) {
		u := h.booted(size)
		for range 3 {
			for i := range int64(size / step) {
				u.read((i^3)*step, step) // out of order, as if four were in flight
			}
		}
		if s := h.Stats(); s.WrittenBytes != sequentialRun || s.SequentialBytes != 3*(size-sequentialRun) {
			t.Errorf("%+v", s)
		}
		u.read(size-4*step, step)
		u.warm(size-4*step, step) // where the stream has ended
	})
}

func TestTheBootAreaKeepsTheFirstReadsWhateverFollows(t *testing.T) {
	onHost(t, Options{Size: 4 << 20}, func(h *host) {
		u := h.open(demo, 1, blocktest.Bytes(1, 16<<20))
		for unit := range int64(200) {
			u.expect(false, unit*SlotSize, block.Size)
		}
		if n := h.Stats().Used; n != 2*SlotSize {
			t.Errorf("one opening has taken %d bytes of a boot area of %d", n, h.Stats().BootSize)
		}
		for unit := int64(2); unit < 200; unit++ {
			u.warm(unit*SlotSize, block.Size)
		}
		u.Detach(true)
		h.restart()
		u = h.open(demo, 2, u.truth)
		u.expect(true, 0, block.Size)
		u.expect(true, SlotSize, block.Size)
		u.expect(false, 2*SlotSize, block.Size)
	})
}

func TestWhatIsInUseOutlivesWhatIsNot(t *testing.T) {
	onHost(t, Options{Size: MinSize}, func(h *host) {
		u := h.booted(8 << 20)
		u.warm(0, block.Size)
		for unit := int64(1); unit < 100; unit++ {
			u.read(unit*SlotSize, block.Size)
			u.read(unit*SlotSize, block.Size)
			u.expect(true, 0, block.Size)
		}
		u.expect(false, SlotSize, block.Size)
	})
}

func TestAWriteOvertakesAFill(t *testing.T) {
	onHost(t, Options{Size: MinSize, NoChecksums: true}, func(h *host) {
		u := h.booted(1 << 20)
		open := shut(&h.writeGate)
		u.read(0, 2*block.Size)
		u.read(0, 2*block.Size)
		u.write(512, blocktest.Bytes(2, 512))
		u.expect(false, 0, block.Size) // its fill must not race with the one before
		open()
		u.expect(true, block.Size, block.Size)
		u.expect(false, 0, block.Size)
		u.expect(true, 0, 2*block.Size)
	})
}

func TestADropOvertakesAReadOfTheCluster(t *testing.T) {
	onHost(t, Options{Size: MinSize}, func(h *host) {
		u := h.open(demo, 1, blocktest.Bytes(1, 1<<20))
		_, a := u.Read(make([]byte, block.Size), 0, nil)
		u.Drop()
		u.Fill(a, blocktest.Bytes(2, block.Size), 0)
		synctest.Wait()
		u.expect(false, 0, block.Size)
		u.expect(true, 0, block.Size)
	})
}

func TestASlotIsNotEvictedWhileItIsRead(t *testing.T) {
	onHost(t, Options{Size: MinSize, NoChecksums: true}, func(h *host) {
		u := h.booted(8 << 20)
		u.warm(0, block.Size)
		open := shut(&h.readGate)
		data, done := make([]byte, block.Size), make(outcome, 1)
		u.Read(data, 0, done)
		for i := range int64(200) {
			u.read((1+i/2)*SlotSize, block.Size)
		}
		open()
		if !<-done || !bytes.Equal(data, u.truth[:block.Size]) {
			t.Error("the read did not get its block")
		}
	})
}

func TestBlocksAreKeptOnlyForTheVeryNextLease(t *testing.T) {
	other := func(change func(*ID)) ID {
		id := demo
		change(&id)
		return id
	}
	for name, c := range map[string]struct {
		id            ID
		lease         Lease
		unclean, kept bool
	}{
		"the next lease":          {id: demo, lease: Lease{Epoch: 6}, kept: true},
		"not closed clean":        {id: demo, lease: Lease{Epoch: 6}, unclean: true},
		"another has held it":     {id: demo, lease: Lease{Epoch: 7}},
		"the same epoch again":    {id: demo, lease: Lease{Epoch: 5}},
		"writes were lost":        {id: demo, lease: Lease{Epoch: 6, Losses: 1}},
		"another file":            {id: other(func(id *ID) { id.File++ }), lease: Lease{Epoch: 6}},
		"its number used again":   {id: other(func(id *ID) { id.Created++ }), lease: Lease{Epoch: 6}},
		"that of another cluster": {id: other(func(id *ID) { id.Cluster[15]++ }), lease: Lease{Epoch: 6}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, restart := range []bool{false, true} {
				onHost(t, Options{Size: MinSize}, func(h *host) {
					u := h.open(demo, 5, blocktest.Bytes(1, 1<<20))
					u.warm(0, SlotSize)
					u.Detach(!c.unclean)
					if restart {
						h.restart()
					}
					u.Volume = h.Attach(c.id, c.lease)
					u.expect(c.kept, 0, SlotSize)
				})
			}
		})
	}
}

func TestOnlyTheNewestOfTwoLeasesIsCached(t *testing.T) {
	for _, epochs := range [][2]uint64{{1, 2}, {2, 1}} {
		onHost(t, Options{Size: MinSize}, func(h *host) {
			users := map[uint64]*user{}
			for _, epoch := range epochs {
				users[epoch] = h.open(demo, epoch, blocktest.Bytes(epoch, 1<<20))
				users[epoch].read(0, block.Size)
			}
			users[1].expect(false, 0, block.Size)
			users[1].Detach(true)
			users[2].expect(true, 0, block.Size)
		})
	}
}

func TestAVolumeThatIsOpenAtTheStopIsForgotten(t *testing.T) {
	onHost(t, Options{Size: MinSize}, func(h *host) {
		u := h.open(demo, 1, blocktest.Bytes(1, 1<<20))
		u.warm(0, block.Size)
		h.restart()
		h.open(demo, 2, u.truth).expect(false, 0, block.Size)
	})
}

func TestVolumesAreForgottenWithTheirLastSlot(t *testing.T) {
	onHost(t, Options{Size: MinSize}, func(h *host) {
		for file := range uint64(100) {
			u := h.open(ID{File: file}, 1, make([]byte, block.Size))
			u.read(0, block.Size)
			u.Detach(true)
		}
		if len(h.volumes) != 2 || len(h.index.generations) != 2 || len(h.index.places) != 2 {
			t.Errorf("%d volumes, %d generations, %d slots", len(h.volumes), len(h.index.generations), len(h.index.places))
		}
	})
}

func TestABlockThatRotsIsReadFromTheCluster(t *testing.T) {
	onHost(t, Options{Size: MinSize}, func(h *host) {
		u := h.booted(1 << 20)
		for n := range int64(maxCorrupt) {
			u.warm(0, 2*block.Size)
			h.overwrite(slotsAt+h.Stats().BootSize+block.Size+n, []byte{^u.truth[block.Size+n]})
			u.expect(false, 0, 2*block.Size)
		}
		if s := h.Stats(); s.Working || s.Corrupt != maxCorrupt {
			t.Errorf("%+v", s)
		}
	})
}

func TestAnSSDThatFailsCostsTheCacheAndNothingElse(t *testing.T) {
	for op, failure := range map[disktest.Op]error{disktest.OpRead: disk.ErrIO, disktest.OpWrite: disk.ErrNoSpace} {
		onHost(t, Options{Size: MinSize, NoChecksums: true}, func(h *host) {
			u := h.booted(1 << 20)
			u.warm(0, block.Size)
			u.write(0, blocktest.Bytes(2, block.Size))
			h.ssd.Fails(func(s disktest.Step) error { return map[disktest.Op]error{op: failure}[s.Op] })
			for range 3 {
				u.expect(false, 0, block.Size)
			}
			if h.Stats().Working {
				t.Errorf("it works after a failed %s", op)
			}
			h.ssd.Fails(nil)
			u.Detach(true)
			h.restart()
			h.open(demo, 2, u.truth).expect(false, 0, block.Size)
		})
	}
}

func TestAnSSDThatHangsHoldsNoReadForLong(t *testing.T) {
	onHost(t, Options{Size: MinSize}, func(h *host) {
		u := h.booted(1 << 20)
		u.warm(0, block.Size)
		open := shut(&h.readGate)
		data, done, begun := make([]byte, block.Size), make(outcome, 2), time.Now()
		u.Read(data, 0, done)
		if <-done {
			t.Fatal("served by an SSD that hangs")
		}
		u.expect(false, 0, block.Size)
		if took := time.Since(begun); took != stallLimit {
			t.Errorf("two reads have waited for %v", took)
		}
		open()
		if len(done) > 0 || !bytes.Equal(data, make([]byte, block.Size)) {
			t.Error("the late answer has reached the caller")
		}
		u.expect(true, 0, block.Size)
	})
}

func TestTheSSDGetsABoundedNumberOfReads(t *testing.T) {
	onHost(t, Options{Size: MinSize}, func(h *host) {
		u := h.booted(1 << 20)
		u.warm(0, block.Size)
		open := shut(&h.readGate)
		var hits []*Hit
		for range 300 { // more than a slot can count
			if hit, _ := u.Lookup(make([]byte, block.Size), 0, nil); hit != nil {
				hits = append(hits, hit)
			}
		}
		done := make(outcome, len(hits))
		if h.Fetch(hits, done); len(hits) != 255 || len(done) != len(hits)-maxReads {
			t.Errorf("%d of %d hits were refused", len(done), len(hits))
		}
		if open(); h.Stats().Hits != 1+maxReads || len(done) != len(hits) {
			t.Errorf("%d of %d hits have ended; %+v", len(done), len(hits), h.Stats())
		}
	})
}

func TestABlockIsNotRewrittenWhileItIsWarmed(t *testing.T) {
	onHost(t, Options{Size: MinSize}, func(h *host) {
		u := h.booted(1 << 20)
		u.warm(0, block.Size)
		open := shut(&h.readGate)
		data := make([]byte, block.Size)
		hit, _ := u.Lookup(data, 0, nil)
		h.Warm(hit, make(outcome, 1))
		u.write(0, blocktest.Bytes(2, block.Size))
		u.expect(false, 0, block.Size)
		if open(); h.Stats().Corrupt != 0 || !block.IsZero(data) {
			t.Errorf("the data was touched, or the block failed its checksum: %+v", h.Stats())
		}
		u.warm(0, block.Size)
	})
}

func TestAnSSDThatHangsHoldsNeitherMemoryNorTheStop(t *testing.T) {
	onHost(t, Options{Size: 16 << 20}, func(h *host) {
		u := h.booted(16 << 20)
		defer shut(&h.writeGate)()
		for i := range int64(4 * maxWrites) {
			u.expect(false, i/2*SlotSize, block.Size)
		}
		if h.writes != maxWrites {
			t.Errorf("%d writes are in flight", h.writes)
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if err := h.Close(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

// TestCacheBehavesLikeItsModel has no checksums, which would hide a wrong block as a miss.
func TestCacheBehavesLikeItsModel(t *testing.T) {
	const size = 1 << 20
	onHost(t, Options{Size: MinSize, NoChecksums: true}, func(h *host) {
		r, served := rand.New(rand.NewPCG(1, 2)), 0
		users, epochs := make([]*user, 2), []uint64{1, 1}
		for i := range users {
			users[i] = h.open(ID{File: uint64(i)}, 1, blocktest.Bytes(uint64(i), size))
		}
		open := func() {}
		for step := range uint64(10000) {
			i := r.IntN(len(users))
			u, length := users[i], (1+r.Int64N(20))*block.Size
			offset := r.Int64N((size-length)/block.Size) * block.Size
			switch n := r.IntN(200); {
			case n < 170:
				if u.read(offset, length) {
					served++
				}
			case n < 190:
				u.write(offset+512, blocktest.Bytes(step, int(length)-1024))
			case n < 199:
				if open(); n%2 == 0 {
					open = shut(&h.writeGate)
				} else {
					open = func() {}
				}
			default:
				u.Detach(true)
				if epochs[i]++; r.IntN(2) == 0 { // another host writes
					epochs[i]++
					u.truth = blocktest.Bytes(step, size)
				}
				users[i] = h.open(ID{File: uint64(i)}, epochs[i], u.truth)
			}
		}
		if open(); served < 500 {
			t.Errorf("only %d reads were served", served)
		}
	})
}
