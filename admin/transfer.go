package admin

import (
	"sync"
	"time"

	"pstorage/blockstore/block"
)

// cleanupTimeout is how long a cancelled transfer may take to remove its temporary resources.
const cleanupTimeout = 10 * time.Second

// TransferOptions are the options of each export, import and conversion.
type TransferOptions struct {
	// Progress receives the position in the disk that has been reached, and the disk's size, in
	// bytes. It must not block, and may be nil.
	Progress func(position, size int64)
	// Track receives each temporary resource before it is created. The operation removes these
	// itself; if its process is killed, another one can pass them to CleanUp. It may be nil.
	Track func(TempResource) error
}

// transfer is one export, import or conversion.
type transfer struct {
	*Client
	options TransferOptions
}

func (t *transfer) track(r TempResource) error {
	if t.options.Track == nil {
		return nil
	}
	return t.options.Track(r)
}

// watch returns a device whose requests are reported as progress.
func (t *transfer) watch(d block.Device) block.Device {
	if t.options.Progress == nil {
		return d
	}
	return &watchedDevice{Device: d, progress: t.options.Progress}
}

type watchedDevice struct {
	block.Device
	progress func(position, size int64)

	mu       sync.Mutex
	position int64
}

// Submit implements block.Device.
func (d *watchedDevice) Submit(batch []*block.Request) {
	d.mu.Lock()
	for _, r := range batch {
		if end := r.Offset + r.Length; end > d.position {
			d.position = end
			d.progress(end, d.Size())
		}
	}
	d.mu.Unlock()
	d.Device.Submit(batch)
}

// isConflict reports whether an operation was refused, rather than having failed.
func isConflict(err error) bool { return CodeOf(err) == Refused || CodeOf(err) == Exists }
