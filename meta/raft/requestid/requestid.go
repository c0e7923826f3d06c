// Package requestid identifies the calls that change the metadata, so that a client can repeat a
// call whose reply was lost, and the cluster executes it once.
//
// # DESIGN
//
// Invariant: of all attempts of one call, at most one takes effect. Later attempts get its result,
// or UNKNOWN if the cluster may have forgotten that result.
//
// The ID travels as gRPC metadata, which older servers ignore:
//
//	header  pstorage-request-bin    16 random bytes, the same for all attempts
//	header  pstorage-request-age    milliseconds since the first unanswered attempt was sent;
//	                                absent if there was none
//	trailer pstorage-request-known  on an error: the server looked for an earlier result
//
// The leader attaches the request to the log entry that completes the call, so the change and its
// record commit together (meta/fsm/requests.go). A refused call changes nothing and is not
// recorded.
package requestid

import (
	"context"
	"crypto/rand"
	"strconv"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// Part of the wire format.
const (
	idHeader       = "pstorage-request-bin"
	ageHeader      = "pstorage-request-age"
	checkedTrailer = "pstorage-request-known"
	idSize         = 16
)

// Covers tells whether calls of a gRPC method carry a request ID.
func Covers(method string) bool {
	_, covered := converging[method]
	return covered
}

// Converges tells whether a method takes several commands, and is safe to repeat after any of them.
func Converges(method string) bool { return converging[method] }

// Request is the client's side of one call. It may be used from any goroutine.
type Request struct {
	id         [idSize]byte
	unanswered atomic.Pointer[time.Time] // when the first unanswered attempt was sent
}

type contextKey struct{}

// With returns a context with a new request. A caller needs it only to repeat a call itself, for
// example after a timeout: equal calls with this context, or one derived from it, take effect once.
func With(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, newRequest())
}

// Of returns the request that With put into the context, or a new one.
func Of(ctx context.Context) *Request {
	if r, ok := ctx.Value(contextKey{}).(*Request); ok {
		return r
	}
	return newRequest()
}

func newRequest() *Request {
	r := &Request{}
	_, _ = rand.Read(r.id[:]) // never fails
	return r
}

// Unanswered notes that the attempt sent at the given time may have taken effect.
func (r *Request) Unanswered(sent time.Time) { r.unanswered.CompareAndSwap(nil, &sent) }

// InDoubt tells whether an earlier attempt may have taken effect.
func (r *Request) InDoubt() bool { return r.unanswered.Load() != nil }

// Outgoing returns the context for the next attempt.
func (r *Request) Outgoing(ctx context.Context) context.Context {
	ctx = metadata.AppendToOutgoingContext(ctx, idHeader, string(r.id[:]))
	sent := r.unanswered.Load()
	if sent == nil {
		return ctx
	}
	// The monotonic clock stops while the machine is suspended, and the wall clock can be set back.
	age := max(time.Since(*sent), time.Since(sent.Round(0)))
	return metadata.AppendToOutgoingContext(ctx, ageHeader, strconv.FormatInt(age.Milliseconds(), 10))
}

// Attempt is the server's side of one attempt.
type Attempt struct {
	ID string
	// Repeat is set if an earlier attempt may have taken effect. Age is how long ago it was sent.
	Repeat bool
	Age    time.Duration
}

// Incoming returns the attempt that a handler's context belongs to; ok is false if it has no ID.
func Incoming(ctx context.Context) (a Attempt, ok bool) {
	ids := metadata.ValueFromIncomingContext(ctx, idHeader)
	if len(ids) != 1 || len(ids[0]) != idSize {
		return a, false
	}
	a.ID = ids[0]
	if ages := metadata.ValueFromIncomingContext(ctx, ageHeader); len(ages) > 0 {
		ms, err := strconv.ParseUint(ages[0], 10, 32)
		if err != nil {
			ms = 1 << 32 // an unreadable age must not pass for a recent one
		}
		a.Repeat, a.Age = true, time.Duration(ms)*time.Millisecond
	}
	return a, true
}

// MarkChecked tells the client that the handler's error is final: no earlier attempt took effect.
func MarkChecked(ctx context.Context) {
	_ = grpc.SetTrailer(ctx, metadata.Pairs(checkedTrailer, "1")) // fails only if the client has left
}

// Checked tells whether the server called MarkChecked.
func Checked(trailer metadata.MD) bool { return len(trailer.Get(checkedTrailer)) > 0 }
