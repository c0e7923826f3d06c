package blocktest

import "pstorage/blockstore/block"

// Patient is a device that leaves writes to the pool that reads the requests' connection
// (block.ConnectionReader), as a device on disks does.
type Patient struct {
	block.Device
	Write func() // called before each write; takes as long as the disk
}

// Submit implements block.Device.
func (p *Patient) Submit(batch []*block.Request) {
	for _, r := range batch {
		w := &patience{p, r}
		if r.Op != block.Write {
			p.Device.Submit([]*block.Request{r})
		} else if !block.TeamOf(r).Take(w) {
			w.Pass()
		}
	}
}

// patience is a write that waits for a goroutine of the pool.
type patience struct {
	device *Patient
	r      *block.Request
}

// Do implements handoff.Work.
func (w *patience) Do() {
	w.device.Write()
	w.device.Device.Submit([]*block.Request{w.r})
}

// Pass implements handoff.Work.
func (w *patience) Pass() { go w.Do() }
