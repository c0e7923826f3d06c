package disk

import (
	"bytes"
	"path/filepath"
	"testing"
	"time"
)

// Whether a write goes past the cache depends on the kernel and the file system. The data must be
// right either way, also where the cache had a part of the range.
// largestFolio is the size of the largest folio of the page cache on x86-64.
const largestFolio = 2 << 20

func TestDirectWritesAreSeenByCachedReads(t *testing.T) {
	f, err := OS{}.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	ways := map[string]func(p []byte, off int64) (bool, error){
		"direct":  func(p []byte, off int64) (bool, error) { return f.WriteDirect([][]byte{p[:5], p[5:]}, off) },
		"durable": f.WriteDurable,
	}
	off := int64(0)
	for name, write := range ways {
		off += largestFolio
		if _, err := f.WriteAt(bytes.Repeat([]byte{1}, page), off+page); err != nil || f.Sync() != nil {
			t.Fatal(err)
		}
		want := bytes.Repeat([]byte(name), MinDirect)[:MinDirect]
		done, err := write(want, off)
		t.Logf("%s: past the cache: %t", name, done)
		if err == nil && !done {
			_, err = f.WriteAt(want, off)
		}
		got := make([]byte, len(want))
		if _, e := f.ReadAt(got, off); err != nil || e != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: other data were read: %v, %v", name, err, e)
		}
	}
}

func TestSomeWritesAreNeverDirect(t *testing.T) {
	f, err := OS{}.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, MinDirect), 2*largestFolio); err != nil {
		t.Fatal(err)
	}
	for what, w := range map[string]struct{ off, length int64 }{
		"a small write":     {largestFolio, MinDirect - page},
		"an unaligned one":  {largestFolio + 512, MinDirect},
		"one that is dirty": {2 * largestFolio, MinDirect},
	} {
		if done, err := f.WriteDirect([][]byte{make([]byte, w.length)}, w.off); done || err != nil {
			t.Errorf("%s went past the cache: %t, %v", what, done, err)
		}
	}
}

func TestDirectWritesPauseOnASlowDisk(t *testing.T) {
	var d directWrites
	now := time.Unix(0, 0)
	write := func(service, queued time.Duration) {
		now = now.Add(service)
		d.took(now.Add(-service-queued), now)
	}
	write(time.Second, 0)
	for range 1000 {
		write(slowDirect/10, 5*slowDirect)
	}
	if !d.wanted(now) {
		t.Error("direct writes pause on a fast disk with a long queue and one stall")
	}
	for d.wanted(now) && now.Unix() < 3 {
		write(2*slowDirect, 0)
		write(slowDirect/4, 0)
	}
	if d.wanted(now.Add(directPause-slowDirect)) || !d.wanted(now.Add(directPause)) {
		t.Error("direct writes do not pause on a disk that spends its time seeking")
	}
	now = now.Add(directPause)
	if write(2*slowDirect, 0); d.wanted(now) {
		t.Error("a disk that is still slow gets more than one direct write")
	}
}
