package disk

import (
	"bytes"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// coldFile returns a file whose content is not in the page cache, if the file system can evict it.
func coldFile(t *testing.T, size int) (File, []byte) {
	f, err := OS{}.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	if _, err := f.WriteAt(data, 0); err != nil {
		t.Fatal(err)
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	_ = unix.Fadvise(f.(*osFile).fd, 0, 0, unix.FADV_DONTNEED)
	return f, data
}

// Without io_uring, every read must fail or be refused instead.
func TestQueuedReadsCompleteOnceEach(t *testing.T) {
	const blocks = 2 * queueReads
	f, data := coldFile(t, blocks*4096)
	probe, err := newRing(1, 0, ringWaitTimeout)
	supported := err == nil
	if supported {
		probe.close()
	}
	back := make(chan *QueuedRead, blocks)
	q := NewReadQueue(func(batch []*QueuedRead) {
		for _, r := range batch {
			back <- r
		}
	})
	got := make([]byte, len(data)+4096)
	var reads []*QueuedRead
	for i := range blocks { // the last read ends beyond the file
		r := &QueuedRead{Owner: i}
		r.Add(f, got[i*4096:][:4096], int64(i)*4096)
		if i == blocks-1 {
			r.Add(f, got[len(data):], int64(len(data)))
		}
		reads = append(reads, r)
	}
	for len(reads) > 0 {
		offered := len(reads)
		reads = q.Start(reads)
		started := offered - len(reads)
		if started > queueReads || started == 0 && supported {
			t.Fatalf("%d of %d reads were started", started, offered)
		} else if started == 0 {
			return
		}
		for range started {
			if r := <-back; r.Failed != (!supported || r.Owner == blocks-1) {
				t.Errorf("read %d failed: %v", r.Owner, r.Failed)
			}
		}
	}
	if !bytes.Equal(got[:len(data)], data) || len(back) > 0 {
		t.Error("the data differ, or a read completed twice")
	}
}

func TestAQueueRefusesOtherFiles(t *testing.T) {
	var r QueuedRead
	r.Add(struct{ File }{}, make([]byte, 4096), 0)
	if refused := NewReadQueue(nil).Start([]*QueuedRead{&r, {}}); len(refused) != 2 {
		t.Errorf("%d reads were refused", len(refused))
	}
}
