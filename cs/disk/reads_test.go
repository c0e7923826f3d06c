package disk

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// someReads returns reads of a file of this size: some beyond its end, some long, one empty.
func someReads(r *rand.Rand, f File, size int) (reads *Reads, ranges [][2]int) {
	reads = new(Reads)
	for range 1 + r.IntN(3*ringReads) {
		at, n := r.IntN(size+4096), 1+r.IntN(8192)
		switch r.IntN(50) {
		case 0:
			n = ringBytes + r.IntN(ringBytes)
		case 1:
			at, n = 0, 0
		}
		reads.Add(f, make([]byte, n), int64(at))
		ranges = append(ranges, [2]int{at, at + n})
	}
	return reads, ranges
}

func TestReadsTogetherAreAsEachAlone(t *testing.T) {
	each(t, func(t *testing.T, fsys FS, dir string) {
		want := make([]byte, 1<<20)
		rand.NewChaCha8([32]byte{}).Read(want)
		f := makeFile(t, fsys, dir, "f", want)
		must(t, f.Punch(64<<10, 64<<10))
		clear(want[64<<10 : 128<<10])
		var all sync.WaitGroup
		for seed := range uint64(4) { // more at a time than there are rings
			all.Go(func() {
				r := rand.New(rand.NewPCG(seed, 1))
				for range 50 {
					reads, ranges := someReads(r, f, len(want))
					reads.Do()
					for i, at := range ranges {
						p, err := reads.all[i].p, reads.Err(i)
						switch {
						case errors.Is(err, ErrWouldBlock): // also if a part of the data is in memory
						case at[1] > len(want):
							t.Errorf("%v, beyond the end of %d: %v", at, len(want), err)
						case err != nil || !bytes.Equal(p, want[min(at[0], len(want)):min(at[1], len(want))]):
							t.Errorf("%v: %v, or other data", at, err)
						}
					}
				}
			})
		}
		all.Wait()
		must(t, f.Close())
	})
}

// testRing returns a ring, and reads for it.
func testRing(t *testing.T) (*ring, *Reads) {
	r, err := newRing(ringReads, 0, 0)
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.ENOSYS) {
		t.Skipf("the kernel lets nobody here use io_uring: %v", err)
	}
	must(t, err)
	f := makeFile(t, OS{}, t.TempDir(), "f", bytes.Repeat([]byte{7}, 40960))
	t.Cleanup(func() { f.Close() })
	reads := new(Reads)
	for i := range int64(10) {
		reads.Add(f, make([]byte, 4096), 4096*i)
	}
	return r, reads
}

func TestARingReadsAllAtOnce(t *testing.T) {
	r, reads := testRing(t)
	defer unix.Close(r.fd)
	for range 1000 { // many laps
		reads.all[0].f.(*osFile).noNow.Store(false) // tmpfs refuses RWF_NOWAIT, which takes a file off the ring
		if n := r.read(reads.all); n != reads.Len() {
			t.Fatalf("%d of %d", n, reads.Len())
		}
	}
	for i := range reads.Len() {
		if err := reads.Err(i); err != nil && !errors.Is(err, ErrWouldBlock) || err == nil && reads.all[i].p[4095] != 7 {
			t.Errorf("read %d: %v, or other data", i, err)
		}
	}
}

func TestWhatARingDoesNotTakeIsLeft(t *testing.T) {
	r, reads := testRing(t)
	fd := r.fd
	r.fd = -1
	if n := r.read(reads.all); n != 0 {
		t.Errorf("%d reads are done that the kernel has refused", n)
	}
	r.fd = fd
	defer unix.Close(fd)
	if n := r.read(reads.all[:3]); n != 3 {
		t.Errorf("%d of 3 are done after a refusal", n)
	}
}

// TestOnlyAWholeReadTellsOfTheFile: whatever a kernel answers to a read that it cannot do at once,
// the file does not count as damaged.
func TestOnlyAWholeReadTellsOfTheFile(t *testing.T) {
	const want = 8192
	for _, answer := range []struct {
		n     int
		errno syscall.Errno
		never bool // the file system never supports it
	}{
		{n: want},
		{n: 0}, // Linux 5.9 and 5.10, anywhere in the file
		{n: 4096},
		{errno: unix.EAGAIN},
		{errno: unix.EINTR},
		{errno: unix.EIO},
		{errno: unix.ECANCELED},
		{errno: unix.EOPNOTSUPP, never: true},
		{errno: unix.ENOSYS, never: true},
		{errno: unix.EINVAL, never: true},
	} {
		f := &osFile{name: "f"}
		n, err := f.readNow(want, answer.n, answer.errno)
		if whole := answer.n == want; whole != (err == nil && n == want) || !whole && err != ErrWouldBlock {
			t.Errorf("%d bytes, %v: taken as %d, %v", answer.n, answer.errno, n, err)
		}
		if f.noNow.Load() != answer.never {
			t.Errorf("%d bytes, %v: not asked again: %v", answer.n, answer.errno, !answer.never)
		}
	}
}
