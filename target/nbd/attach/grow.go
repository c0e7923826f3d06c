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
	// sizeInterval is how often a supervisor asks for its volume's size. NBD has no message for a
	// change of size.
	sizeInterval = 3 * time.Second
	// To find out whether a device's requests are being answered, the supervisor looks at them
	// answerLooks times, with pauses of answerPause.
	answerLooks = 10
	answerPause = 10 * time.Millisecond
)

// watchSize sends the size of the volume whenever it may have changed, until ctx ends. It has a
// goroutine of its own, so that a silent server holds up nothing else. It sends accessLost if the
// device may have been fenced, which an idle device would not notice otherwise.
func (k *supervisor) watchSize(ctx context.Context) <-chan int64 {
	sizes := make(chan int64)
	known := k.device.Export.Size
	go func() {
		for retry.Wait(ctx.Done(), sizeInterval) {
			server := k.server.Load()
			if server == nil {
				server = &k.want.Servers[0]
			}
			size, err := nbd.CurrentSize(ctx, *server, k.want.Volume, known)
			if k.suggestsFencing(err) {
				size = accessLost
			} else if err != nil || size <= known {
				continue // keep handles lost connections
			}
			select {
			case sizes <- size:
				known = max(known, size)
			case <-ctx.Done():
			}
		}
	}()
	return sizes
}

// grow gives the device the current size of its volume. The kernel may first wait for all of the
// device's requests, and take no new connection meanwhile. So grow only begins while requests are
// being answered. If a server ends at that very moment, they fail after the dead-connection
// timeout.
func (k *supervisor) grow() {
	if k.bytes <= k.device.Export.Size || k.conns.lost() || !k.answered(k.index) {
		return
	}
	d := k.device
	d.Export.Size = k.bytes
	if err := k.Kernel.Resize(k.index, d); err != nil {
		k.log.Warn("cannot resize the device to match its volume; retrying", "disk", k.device.Export.Size, "volume", k.bytes, "error", err)
		return
	}
	k.log.Info("device resized", "size", k.bytes)
	k.device = d
}

// answered reports whether a device's requests are being answered, or there are none.
func (h *Host) answered(index uint32) bool {
	read := func(name string) []string {
		text, _ := os.ReadFile(filepath.Join(h.Sysfs, deviceName(index), name)) // a file that cannot be read counts as idle
		return strings.Fields(string(text))
	}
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
