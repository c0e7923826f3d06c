package sim

import (
	"os"

	"pstorage/cs/disk/disktest"
)

// A machine can be set back to a snapshot that includes its memory. A running process cannot be
// copied in this simulation, so it works the other way round. At the moment of the snapshot the
// process is stopped, and another one replaces it, with the same disk and address. When the machine
// is set back, that one ends, and the first one continues.

// snapshot takes a snapshot of the machine. It returns the server that continues in its place.
func (c *chunkServer) snapshot() (*chunkServer, error) {
	c.s.net.freeze(c.name, true)
	now := &chunkServer{s: c.s, name: c.name + "-since", number: c.number, id: c.id, dir: c.dir, address: c.name + dataPort,
		disk: disktest.NewMem(c.s.options.Seed*100 + uint64(c.number))}
	now.disk.SetBack(c.disk.Image())
	c.s.net.stand(now.name, c.name)
	if err := os.Rename(c.dir, c.dir+"-kept"); err != nil { // the process has it open, and locked
		return nil, err
	}
	if err := os.CopyFS(c.dir, os.DirFS(c.dir+"-kept")); err != nil {
		return nil, err
	}
	return now, now.start()
}

// revert sets the machine back to the snapshot. Connections that were used since then are reset;
// idle ones stay.
func (c *chunkServer) revert(now *chunkServer) {
	now.stop(true)
	c.s.net.powerOn(now.name)
	c.s.net.breakUsed(c.name)
	c.s.net.stand("", c.name)
	c.s.net.freeze(c.name, false)
	c.s.trace.logf(c.name, "is set back with its memory")
}
