package block

import "pstorage/cs/wire/handoff"

// ConnectionReader is a Completer whose requests arrive on one connection. The pool of goroutines
// that reads the connection can do a request's work itself (package handoff). So a device on this
// host, or one that waits for other servers, need not wake another goroutine for each request. A
// Completer need not implement it.
type ConnectionReader interface {
	Completer
	// ReaderTeam returns the pool. It is always the same.
	ReaderTeam() *handoff.Team
}

// TeamOf returns the pool that reads the connection on which a request arrived, or nil if there is
// none. A nil pool takes no work. TeamOf is no method of Request, as a Completer that embeds a
// Request would inherit it and so become a ConnectionReader.
func TeamOf(r *Request) *handoff.Team {
	if r.Team != nil {
		return r.Team
	}
	if c, ok := r.Done.(ConnectionReader); ok {
		return c.ReaderTeam()
	}
	return nil
}
