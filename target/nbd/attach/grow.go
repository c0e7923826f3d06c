package attach

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pstorage/internal/retry"
	"pstorage/target/nbd"
)

const (
	// sizeInterval is the shortest pause between two lookups of a volume's size. NBD has no message
	// for a change of size.
	sizeInterval = 3 * time.Second
	// lookupPolls is after how many long polls the export is looked up, even if it seems unchanged.
	lookupPolls = 3
	// To find out whether a device's requests are being answered, the supervisor looks at them
	// answerLooks times, with pauses of answerPause.
	answerLooks = 10
	answerPause = 10 * time.Millisecond
	// stuckAfter is how long it takes at most until a request without an answer ends its connection.
	stuckAfter = nbd.RequestTime + 3*time.Second
)

// watchSize sends the size of the volume whenever it may have changed, until ctx ends. It has a
// goroutine of its own, so that a silent server holds up nothing else. It sends accessLost if the
// device may have been fenced, which an idle device would not notice otherwise.
func (k *supervisor) watchSize(ctx context.Context) <-chan int64 {
	sizes := make(chan int64)
	known := k.device.Export
	go func() {
		for retry.Wait(ctx.Done(), sizeInterval) {
			k.awaitChange(known.Size)
			size, err := k.currentSize(ctx, known)
			if k.suggestsFencing(err) {
				size = accessLost
			} else if err != nil || size <= known.Size {
				size = known.Size // keep finds out whether a connection was lost
			}
			select {
			case sizes <- size:
				known.Size = max(known.Size, size)
			case <-ctx.Done():
			}
		}
	}()
	return sizes
}

// awaitChange returns when the export may have changed, or after lookupPolls long polls. It returns
// at once if the server does not support them.
func (k *supervisor) awaitChange(size int64) {
	for range lookupPolls {
		if c := k.newest.Load(); c == nil || !nbd.StaysUnchanged(c.ctx, c.server, c.id, size) {
			return
		}
	}
}

// grow gives the device the current size of its volume. The kernel may first wait for all of the
// device's requests, and take no new connection meanwhile. So grow only begins while requests are
// being answered. If a server ends at that very moment, they fail after the dead-connection
// timeout.
func (k *supervisor) grow() {
	if k.bytes <= k.device.Export.Size {
		return
	}
	if k.outgrown.IsZero() {
		k.outgrown = time.Now()
	}
	if k.conns.lost() || k.mayHaveStuckWrites() || !k.answered(k.index) {
		return
	}
	d := k.device
	d.Export.Size = k.bytes
	if err := k.Kernel.Resize(k.index, d); err != nil {
		k.log.Warn("cannot resize the device to match its volume; retrying", "disk", k.device.Export.Size, "volume", k.bytes, "error", err)
		return
	}
	k.log.Info("device resized", "size", k.bytes)
	k.device, k.outgrown = d, time.Time{}
}

// mayHaveStuckWrites reports whether writes may be waiting for space while other requests are
// answered. That is ruled out by a moment without writes, or by connections that last.
func (k *supervisor) mayHaveStuckWrites() bool {
	stable := time.Since(k.reconnected)
	if stable < checkInterval { // requests that the kernel is about to resend are not in flight
		return true
	}
	if min(stable, time.Since(k.outgrown)) > stuckAfter {
		return false
	}
	for range answerLooks {
		if inflight := k.attribute(k.index, "inflight"); len(inflight) < 2 || inflight[1] == "0" {
			return false
		}
		time.Sleep(answerPause)
	}
	return true
}

// attribute returns the fields of a device's file in sysfs, or none if it cannot be read.
func (h *Host) attribute(index uint32, name string) []string {
	text, _ := os.ReadFile(filepath.Join(h.Sysfs, deviceName(index), name))
	return strings.Fields(string(text))
}

// answered reports whether a device's requests are being answered, or there are none.
func (h *Host) answered(index uint32) bool {
	read := func(name string) []string { return h.attribute(index, name) }
	before := completions(read("stat"))
	for range answerLooks {
		if idle := !slices.ContainsFunc(read("inflight"), func(n string) bool { return n != "0" }); idle || completions(read("stat")) != before {
			return true
		}
		time.Sleep(answerPause)
	}
	return false
}

// completions returns the numbers of requests that a device has completed, by kind
// (Documentation/block/stat.rst).
func completions(stat []string) string {
	var all []string
	for _, i := range [...]int{0, 4, 11, 15} { // reads, writes, discards, flushes
		if i < len(stat) {
			all = append(all, stat[i])
		}
	}
	return strings.Join(all, " ")
}
