package forward

import (
	"fmt"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// A forwarding device learns of lost writes (R9loss) in three ways. The holder reports a loss
// during a session, before the reply to any later flush. The file's count of losses covers the time
// between two sessions. A new holder is notified that the device's users resume, and of the count
// that they know, so that it does not report a loss from before their time.

// learn takes the size and the count of losses from the leader's description of the file.
func (d *device) learn(f *metapb.FileInfo) {
	d.Grow(int64(f.Size+block.SectorSize-1) / block.SectorSize * block.SectorSize)
	d.mu.Lock()
	lost := f.Losses > d.losses
	d.losses = f.Losses
	d.mu.Unlock()
	if lost {
		d.noteLoss()
	}
}

// noteLoss fails the next flush and tells the watchers, unless the users have written nothing.
func (d *device) noteLoss() {
	d.mu.Lock()
	affected := d.resumes
	d.lossUntold = d.lossUntold || affected
	d.mu.Unlock()
	if affected {
		d.lossWatchers.Tell()
	}
}

// knownLosses returns how many of the file's losses a holder need not report. d.mu is held.
func (d *device) knownLosses() uint64 {
	if d.inherits {
		return 0
	}
	return d.losses
}

// takeLoss returns the error for a flush that has to report a loss. d.mu is held.
func (d *device) takeLoss() error {
	if !d.lossUntold {
		return nil
	}
	d.lossUntold = false
	d.plain.Store(!d.Forwarding())
	return fmt.Errorf("%s: %w", d.path, block.ErrLostWrites)
}

// OnLoss implements block.Lossy.
func (d *device) OnLoss(f func()) (stop func()) { return d.lossWatchers.Add(f) }

// Unheard implements block.Lossy.
func (d *device) Unheard() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lossUntold = true
	d.plain.Store(false)
}

// Resumed implements block.Lossy.
func (d *device) Resumed() {
	d.mu.Lock()
	d.resumes, d.inherits = true, true
	h := d.local.Load()
	d.mu.Unlock()
	if h != nil {
		h.Resumed()
	}
}
