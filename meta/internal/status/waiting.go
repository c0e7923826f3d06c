package status

import (
	"slices"
	"sync"
	"time"

	"pstorage/meta/metapb"
)

// waiting knows, by file, how many requests wait for space, and whether others have waited long:
// the holder reports both each time it renews its lease.
type waiting struct {
	mu     sync.Mutex
	byFile map[uint64]waits
}

type waits struct {
	requests uint64 // that wait for space
	began    time.Time
	said     time.Time
	stalled  time.Duration // how long another had waited then
	awaited  []uint32      // for these servers, as far as the holder knows
}

// note records what a client reports of the files that it holds, except for leases that it has
// lost.
func (w *waiting) note(held []*metapb.Held, lost []uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range held {
		if slices.Contains(lost, h.File) {
			continue
		}
		if h.Waiting == 0 && h.StalledMs == 0 {
			delete(w.byFile, h.File)
			continue
		}
		if w.byFile == nil {
			w.byFile = map[uint64]waits{}
		}
		began := time.Now()
		if was := w.byFile[h.File]; was.now() > 0 {
			began = was.began
		}
		w.byFile[h.File] = waits{uint64(h.Waiting), began, time.Now(), time.Duration(h.StalledMs) * time.Millisecond, h.Awaited[:min(len(h.Awaited), maxAwaited)]}
	}
}

// of returns the number of requests to a file that wait for space.
func (w *waiting) of(file uint64) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.byFile[file].now()
}

// since tells whether requests to a file wait for space, and since when.
func (w *waiting) since(file uint64) (time.Time, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := w.byFile[file]
	return n.began, n.now() > 0
}

// stalled tells whether requests to a file wait for another reason than space: since when, and for
// which chunk servers.
func (w *waiting) stalled(file uint64) (since time.Time, awaited []uint32, yes bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := w.byFile[file]
	return n.said.Add(-n.stalled), n.awaited, n.stalled > 0 && time.Since(n.said) <= reportLifetime
}

// Stall describes the stalled requests of a file.
type Stall struct {
	Age     time.Duration // of the oldest one
	Awaited []uint32      // the chunk servers that they wait for, as far as the holder knows
}

// stalls returns the stalls as of the last report, by file.
func (w *waiting) stalls() map[uint64]Stall {
	w.mu.Lock()
	defer w.mu.Unlock()
	files := map[uint64]Stall{}
	for file, n := range w.byFile {
		if n.stalled > 0 && time.Since(n.said) <= reportLifetime {
			files[file] = Stall{n.stalled, n.awaited}
		}
	}
	return files
}

// all returns how many requests wait for space, and to how many files.
func (w *waiting) all() (requests, files uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for file, n := range w.byFile {
		if time.Since(n.said) > reportLifetime {
			delete(w.byFile, file)
		} else if n.requests > 0 {
			requests, files = requests+n.requests, files+1
		}
	}
	return requests, files
}

func (n waits) now() uint64 {
	if time.Since(n.said) > reportLifetime {
		return 0
	}
	return n.requests
}
