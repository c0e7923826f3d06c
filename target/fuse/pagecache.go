package fuse

import (
	"context"
	"sync"
	"time"

	"pstorage/blockstore/files"
)

// pageCheckInterval is how often a file with cached pages is checked for changes by other hosts.
const pageCheckInterval = 250 * time.Millisecond

// pageCache tracks the pages that the kernel has of a file. sendfile, splice and memory maps use
// the page cache despite direct I/O, and the kernel never asks whether those pages are current.
type pageCache struct {
	mu      sync.Mutex
	watched bool   // the kernel has pages, and a goroutine runs watchPages
	version uint64 // of the file, before the oldest of them was read
	reads   int    // in progress; the kernel has locked their pages
}

// beginPageRead notes a read that fills the page cache. The caller calls end when it is complete.
func (s *system) beginPageRead(c *call, f *openFile) (end func(), err error) {
	versioned, ok := f.File.(files.Versioned)
	if !ok {
		return func() {}, nil
	}
	version, err := versioned.Version(c)
	if err != nil {
		return nil, err
	}
	p := &f.node.pages
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reads++; !p.watched {
		p.watched, p.version = true, version
		go s.watchPages(f.node)
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.reads--
	}, nil
}

// watchPages drops a file's pages when another host may have changed it, and returns then.
func (s *system) watchPages(n *node) {
	for {
		time.Sleep(pageCheckInterval)
		f := s.anyHandle(n)
		if f == nil { // the next open drops the pages
			if n.pages.unwatch(func(uint64) bool { return s.anyHandle(n) == nil }) {
				return
			}
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		version, err := f.File.(files.Versioned).Version(ctx)
		unknown := ctx.Err() != nil
		cancel()
		if !unknown && n.pages.unwatch(func(old uint64) bool { return err != nil || version != old }) {
			s.kernel.InodeNotify(uint64(n.id), 0, 0)
			return
		}
	}
}

// unwatch ends the watch if the pages are outdated. It waits for a moment without reads: dropping a
// locked page blocks in the kernel, where this process could not even be killed.
func (p *pageCache) unwatch(outdated func(version uint64) bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reads > 0 || !outdated(p.version) {
		return false
	}
	p.watched = false
	return true
}
