package vhost

import "sync/atomic"

// logPage is the amount of guest memory that one bit of the log stands for.
const logPage = 4096

// dirtyLog is the bitmap of the guest pages that a live migration has to send again.
type dirtyLog struct {
	mapping
	enabled bool
}

// mark logs a range after it was written. The hypervisor reads and clears bits at the same time.
func (l *dirtyLog) mark(address, n uint64) {
	if !l.enabled || n == 0 {
		return
	}
	end := min((address+n-1)/logPage+1, 8*uint64(len(l.data)))
	for page := address / logPage; page < end; page++ {
		word, shift := wordOf(&l.data[page/8])
		atomic.OrUint32(word, 1<<(shift+uint(page%8)))
	}
}
