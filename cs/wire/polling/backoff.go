package polling

// maxSkipped is the limit of this package's own backoffs.
const maxSkipped = 63

// Backoff decides when to try a way of waiting again that was in vain before. Each failure doubles
// the number of waits that skip it. The zero value is ready.
type Backoff struct {
	next int // how many waits to skip after the next failure
	skip int // how many waits are still to be skipped
}

// Due counts a wait, and reports whether to try it this way.
func (b *Backoff) Due() bool {
	if b.skip == 0 {
		return true
	}
	b.skip--
	return false
}

// Succeeded records a wait that was worthwhile.
func (b *Backoff) Succeeded() { b.next /= 2 }

// Failed records a wait that was in vain. At most limit waits are skipped after it.
func (b *Backoff) Failed(limit int) {
	b.next = min(2*b.next+1, limit)
	b.skip = b.next
}
