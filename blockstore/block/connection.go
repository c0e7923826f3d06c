package block

import (
	"context"
	"fmt"
)

// ErrAbandoned is the result of a request that was dropped because its client no longer waits for
// it. The request may have taken effect before, but will not do so later.
var ErrAbandoned = fmt.Errorf("the client has abandoned the request: %w", ErrUnavailable)

// ConnectionID is the name that a client has given to a connection. The zero value is no name.
type ConnectionID [16]byte

// Connection describes a client's connection to a front end. Its functions may be called from any
// goroutine. They must not block, and must not call the device.
type Connection struct {
	ID ConnectionID
	// Replaces names earlier connections of the client, to any front end.
	Replaces []ConnectionID
	// Doubt reports that the client may have failed over to another front end. Unless the connection
	// can tell whether that is so, it must end and abandon its requests before Doubt returns. One
	// with an ID always does.
	Doubt func()
	// HolderFailed, if set, is called instead of Doubt when requests have only waited for the
	// successor of a failed holder. It is for a client that may be unable to reconnect.
	HolderFailed func()
}

// Shared is a Device that clients can reach through several front ends. It keeps the delayed writes
// of a client from overwriting those that the client has sent through another front end since.
type Shared interface {
	// Join registers a connection before its first request. No request of the connections that it
	// replaces takes effect after one of its own. The caller calls leave when all requests of the
	// connection are complete. Join fails only if ctx ends while it waits for replaced connections.
	Join(ctx context.Context, c Connection) (leave func(), err error)
}

// Join calls Shared.Join. Any other device is only notified that a client resumes (Lossy).
func Join(ctx context.Context, d Device, c Connection) (leave func(), err error) {
	if s, ok := d.(Shared); ok {
		return s.Join(ctx, c)
	}
	if len(c.Replaces) > 0 {
		Resumed(d)
	}
	return func() {}, nil
}

// Abandoner is a Completer whose client can give up on requests.
type Abandoner interface {
	Completer
	// Abandons reports whether the client no longer waits for a request in flight. It may be called
	// from any goroutine. It must not block, and must not call the device.
	Abandons(*Request) bool
}

// Abandoned reports whether a request in flight changes data although its client no longer waits
// for it.
func Abandoned(r *Request) bool {
	return Modifies(r) && Unwanted(r)
}

// Unwanted reports whether the client no longer waits for a request in flight, of any kind.
func Unwanted(r *Request) bool {
	a, ok := r.Done.(Abandoner)
	return ok && a.Abandons(r)
}

// Modifies reports whether a request can change data.
func Modifies(r *Request) bool {
	return r.Op == Write || r.Op == WriteZeroes || r.Op == Discard || r.Op == CompareAndWrite
}
