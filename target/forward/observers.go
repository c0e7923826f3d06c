package forward

import (
	"maps"
	"slices"
	"sync"
)

// An Observer is a user of a volume that keeps state about it outside of its data, such as SCSI
// reservations. It may change that state only while the volume is not UsedElsewhere. A front end
// without a session does not count as a user, so it rereads the state before it continues.
//
// Both methods may block.
type Observer interface {
	// Share is called once UsedElsewhere is true, and before the other front end can continue. It
	// returns when no change is under way.
	Share()
	// Refresh is called before the device sends requests in a new session or under its own lease.
	// fenced ends the client connections, whose waiting writes may no longer be permitted.
	Refresh() (fenced bool, err error)
}

// observers are those of one volume at this front end.
type observers struct {
	mu  sync.Mutex
	all map[Observer]struct{}
}

func (os *observers) add(o Observer) (stop func()) {
	os.mu.Lock()
	defer os.mu.Unlock()
	if os.all == nil {
		os.all = map[Observer]struct{}{}
	}
	os.all[o] = struct{}{}
	return func() {
		os.mu.Lock()
		defer os.mu.Unlock()
		delete(os.all, o)
	}
}

func (os *observers) list() []Observer {
	os.mu.Lock()
	defer os.mu.Unlock()
	return slices.Collect(maps.Keys(os.all))
}

// Observe implements Device.
func (h *held) Observe(o Observer) (stop func()) { return h.clients.observers.add(o) }

// Observe implements Device.
func (d *device) Observe(o Observer) (stop func()) { return d.clients.observers.add(o) }

func (h *held) share() {
	for _, o := range h.clients.observers.list() {
		o.Share()
	}
}

func (d *device) refresh() error {
	for _, o := range d.clients.observers.list() {
		fenced, err := o.Refresh()
		if err != nil {
			return err
		}
		if fenced {
			d.log.Warn("the volume was reserved while this host was cut off; its clients must reconnect")
			d.clients.doubt(anyConnection)
		}
	}
	return nil
}
