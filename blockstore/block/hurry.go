package block

// Hurrier is a Completer that sometimes waits for its requests to end before it can close a
// connection, abort a command or hand a volume over. A device that delays requests on purpose asks
// it, so that a limit does not hold that up. A Completer need not implement it.
type Hurrier interface {
	Completer
	// Hurries reports whether a request in flight should no longer be delayed. It may be called from
	// any goroutine. It must not block, and must not call the device.
	Hurries(*Request) bool
}

// Hurried reports whether the submitter of a request in flight wants it to end soon.
func Hurried(r *Request) bool {
	h, ok := r.Done.(Hurrier)
	return ok && h.Hurries(r)
}
