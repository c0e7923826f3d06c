package loop

import (
	"errors"
	"time"

	"pstorage/blockstore/block"
)

// spaceRetryInterval is the pause before a request that has found no space is repeated.
const spaceRetryInterval = 2 * time.Second

// WaitForSpace returns a device that repeats its requests until they find space. The file system on
// a loop device would abort after a failed write, and its page cache would drop the data.
func WaitForSpace(d block.Device) block.Device { return waitingDevice{d} }

type waitingDevice struct{ block.Device }

// Submit implements block.Device.
func (d waitingDevice) Submit(batch []*block.Request) {
	for _, r := range batch {
		if block.Modifies(r) {
			r.Flags |= block.RetriesNoSpace
			r.Done = repeater{d.Device, r.Done}
		}
	}
	d.Device.Submit(batch)
}

// repeater passes on every result but a lack of space.
type repeater struct {
	device block.Device
	done   block.Completer
}

// Complete implements block.Completer.
func (p repeater) Complete(batch []*block.Request) {
	for _, r := range batch {
		if errors.Is(r.Err, block.ErrNoSpace) {
			r.Err, r.State = nil, nil
			time.AfterFunc(spaceRetryInterval, func() { p.device.Submit([]*block.Request{r}) })
			continue
		}
		r.Done = p.done
		p.done.Complete([]*block.Request{r})
	}
}
