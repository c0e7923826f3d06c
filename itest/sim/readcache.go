package sim

import (
	"context"
	"errors"
	"io/fs"

	"pstorage/blockstore/cache"
	"pstorage/cs/disk/disktest"
)

const cacheFile = "read-cache"

// openCache opens the read cache of a process that begins; nil: the machine has no SSD. The cache
// is too small for all hot blocks. It has no checksums, which would hide a wrong block as a miss.
func (c *clientHost) openCache() (*cache.Cache, error) {
	if c.ssd == nil {
		return nil, nil
	}
	file, err := c.ssd.Open(cacheFile)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = c.ssd.Create(cacheFile)
		err = errors.Join(err, c.ssd.SyncDir("."))
	}
	if err != nil {
		return nil, err
	}
	return cache.New(file, cache.Options{Size: cache.MinSize, NoChecksums: true, Logger: c.s.trace.logger(c.name), LeftOut: c.s.options.LeftOut})
}

// newSSD returns the SSD of a client's machine, if the run has read caches.
func (s *Sim) newSSD(host int) *disktest.Mem {
	if !s.options.Caches {
		return nil
	}
	return disktest.NewMem(s.options.Seed + uint64(host))
}

// readsInARow returns how often a process reads the same range. Most processes are too short-lived
// to warm a cache by chance.
func (p *process) readsInARow() int {
	if p.cache == nil {
		return 1
	}
	return 3
}

// killCache cuts a killed process off from its SSD.
func (p *process) killCache(power bool) {
	if p.cache != nil {
		p.host.ssd.Restart(power)
	}
}

// closeCache closes the read cache of a process that ends. If the process was killed, nothing of
// that reaches the SSD.
func (p *process) closeCache() {
	if p.cache == nil {
		return
	}
	err := p.cache.Close(context.Background())
	hits := p.cache.Stats().Hits
	p.host.s.cacheHits.Add(hits)
	p.host.s.trace.logf(p.host.name, "read cache closed after %d hits: %v", hits, err)
}
