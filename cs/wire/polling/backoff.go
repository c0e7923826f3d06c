package polling

// maxSkipped bounds how many waits in a row skip a method that has failed.
const maxSkipped = 63

// backoff decides when to try a way of waiting again that was in vain before. Each failure doubles
// the number of waits that skip it.
type backoff struct {
	next int // how many waits to skip after the next failure
	skip int // how many waits are still to be skipped
}

func (b *backoff) due() bool {
	if b.skip == 0 {
		return true
	}
	b.skip--
	return false
}

func (b *backoff) succeeded() { b.next /= 2 }

func (b *backoff) failed() {
	b.next = min(2*b.next+1, maxSkipped)
	b.skip = b.next
}
