package target

import (
	"context"
	"sync"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// spaceInterval is how often the space of all watched volumes is looked up. A cluster fills no
// faster than its disks write.
const spaceInterval = 10 * time.Second

// spaceMonitor asks the metadata servers for the space of the watched volumes: one call for all of
// them, and none if there are no watchers. Its goroutine lives as long as there are watchers.
type spaceMonitor struct {
	meta metapb.MetaClient
	ctx  context.Context

	mu       sync.Mutex
	watchers map[*spaceWatcher]struct{}
	known    map[uint64]block.Space // from the last answer, by file
	wake     chan struct{}          // there is a new watcher whose volume's space is not known, or none is left
	running  bool
}

type spaceWatcher struct {
	file uint64
	f    func(block.Space)
}

func newSpaceMonitor(ctx context.Context, meta metapb.MetaClient) *spaceMonitor {
	return &spaceMonitor{meta: meta, ctx: ctx, watchers: map[*spaceWatcher]struct{}{}, wake: make(chan struct{}, 1)}
}

// watch implements block.Thin for a volume.
func (s *spaceMonitor) watch(file uint64, f func(block.Space)) (stop func()) {
	w := &spaceWatcher{file, f}
	s.mu.Lock()
	s.watchers[w] = struct{}{}
	known, ok := s.known[file]
	if !s.running {
		s.running = true
		go s.run()
	} else if !ok {
		s.wakeUp()
	}
	s.mu.Unlock()
	if ok {
		f(known)
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.watchers, w)
		if len(s.watchers) == 0 {
			s.wakeUp() // to end
		}
	}
}

func (s *spaceMonitor) wakeUp() {
	retry.Wake(s.wake)
}

// run calls look at once, and then at intervals until there are no watchers.
func (s *spaceMonitor) run() {
	again := time.NewTicker(spaceInterval)
	defer again.Stop()
	for s.look() {
		select {
		case <-again.C:
		case <-s.wake:
		case <-s.ctx.Done():
		}
	}
}

// look asks the metadata servers once and tells all watchers. It returns false if there are no
// watchers any more, or the catalog is closed.
func (s *spaceMonitor) look() bool {
	files := s.watched()
	if files == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(s.ctx, rpcTimeout)
	defer cancel()
	reply, err := s.meta.Space(ctx, &metapb.SpaceRequest{Files: files})
	if err != nil {
		return true // the last known values stay; the next call may succeed
	}
	for w, known := range s.update(reply.Files) {
		w.f(known)
	}
	return true
}

// watched lists the files of the watched volumes, each once. It returns nil if the goroutine has to
// end.
func (s *spaceMonitor) watched() (files []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.watchers) == 0 || s.ctx.Err() != nil {
		s.running, s.known = false, nil
		return nil
	}
	seen := map[uint64]bool{}
	for w := range s.watchers {
		if !seen[w.file] {
			seen[w.file] = true
			files = append(files, w.file)
		}
	}
	return files
}

// update records an answer and returns the watchers to tell. An empty answer means that the
// metadata servers do not know the space now.
func (s *spaceMonitor) update(files []*metapb.FileSpace) map[*spaceWatcher]block.Space {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(files) == 0 {
		return nil
	}
	s.known = map[uint64]block.Space{}
	for _, f := range files {
		s.known[f.File] = block.Space{Used: int64(f.Used), Available: int64(f.Available), Capacity: int64(f.Capacity)}
	}
	tell := map[*spaceWatcher]block.Space{}
	for w := range s.watchers {
		if known, ok := s.known[w.file]; ok {
			tell[w] = known
		}
	}
	return tell
}
