package meta

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
	"pstorage/meta/trust/transport"
)

// requestTransit is the time allowed for a repeat to travel from the client to the lookup. The age
// that the client reports does not include it.
const requestTransit = 5 * time.Second

// errForgotten: the first attempt of a call is older than the oldest remembered result.
var errForgotten = status.Error(codes.Unknown,
	"the outcome is unknown: a reply was lost, and the request was repeated too late; check whether the change took effect")

// requestKey identifies a request in the state. It covers the caller and the arguments, so an ID
// that is guessed or reused never yields the result of another call.
type requestKey [fsm.RequestKeySize]byte

func requestKeyOf(ctx context.Context, id, method string, req proto.Message) (requestKey, error) {
	peer, _ := transport.PeerOf(ctx)
	return hashRequest(slices.Concat(peer.Node[:], []byte(id)), method, req)
}

func hashRequest(origin []byte, method string, req proto.Message) (requestKey, error) {
	data, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(slices.Concat(origin, []byte(method+"\x00")), req)
	sum := sha256.Sum256(data)
	return requestKey(sum[:fsm.RequestKeySize]), err
}

// call is a request under execution. It travels in the handler's context to term.Propose.
type call struct {
	key       requestKey
	command   string        // the field of fsmpb.Command that completes it
	terms     *metapb.Terms // may be nil
	committed atomic.Bool
}

type callKey struct{}

// completedBy returns the context's call if the command completes it, else nil.
func completedBy(ctx context.Context, c *fsmpb.Command) *call {
	call, ok := ctx.Value(callKey{}).(*call)
	if !ok || call.committed.Load() {
		return nil
	}
	m := c.ProtoReflect()
	if field := m.WhichOneof(m.Descriptor().Oneofs().Get(0)); field == nil || string(field.Name()) != call.command {
		return nil
	}
	return call
}

// requestClock is the clock by which results expire (fsm.RequestRetention).
type requestClock struct {
	began time.Time
	// base and dateError are durations that tests change while the leader runs. dateError is added to
	// the server's date.
	base, dateError atomic.Int64
}

// resume starts the clock at the beginning of a term.
func (c *requestClock) resume(v *fsm.View) error {
	c.base.Store(int64(v.RequestLog().Newest + 1))
	c.began = time.Now()
	return nil
}

func (c *requestClock) now() time.Duration { return time.Duration(c.base.Load()) + time.Since(c.began) }

// date returns the server's date, which can be wrong or be stepped.
func (c *requestClock) date() time.Time { return time.Now().Add(time.Duration(c.dateError.Load())) }

// activeCalls runs the attempts of one call one after the other. A repeat must not judge the state
// while the first attempt is about to change it.
type activeCalls struct{ done sync.Map } // requestKey -> chan struct{}

func (a *activeCalls) enter(ctx context.Context, key requestKey) (leave func(), err error) {
	mine := make(chan struct{})
	for {
		other, busy := a.done.LoadOrStore(key, mine)
		if !busy {
			return func() { a.done.Delete(key); close(mine) }, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// deduplicate executes a call that has a request ID at most once, and answers a repeat with the
// first result.
func (s *Server) deduplicate(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	attempt, identified := requestid.Incoming(ctx)
	row := callTable[info.FullMethod]
	if !identified || !row.hasRequestID() {
		return handler(ctx, req)
	}
	call, err := newCall(ctx, attempt, info.FullMethod, row.command, req.(proto.Message))
	if err != nil {
		return nil, leader.Status(err)
	}
	leave, err := s.calls.enter(ctx, call.key)
	if err != nil {
		return nil, leader.Status(err)
	}
	defer leave()
	l := s.leader.Load()
	if l == nil {
		return nil, s.notLeader()
	}
	past, err := l.members.t.lookUpRequest(ctx, call, attempt)
	if err != nil {
		return nil, leader.Status(err)
	}
	if attempt.Repeat {
		requestid.MarkChecked(ctx)
	}
	switch {
	case past.found:
		reply, err := row.replay(ctx, l, repeated{info.FullMethod, req, past.result})
		return reply, leader.Status(err)
	case past.forgotten:
		return nil, errForgotten
	}
	if err := l.members.t.checkTerms(ctx, call.terms); err != nil {
		return nil, leader.Status(err)
	}
	ctx = context.WithValue(ctx, callKey{}, call)
	reply, err := handler(ctx, req)
	if err == nil && row.command == converges {
		l.members.t.rememberReply(ctx, reply.(proto.Message))
	}
	return reply, err
}

// pastRequest is what the state knows of earlier attempts of a call.
type pastRequest struct {
	found     bool
	result    any
	forgotten bool // an earlier attempt may have been removed from the record
}

func (t *term) lookUpRequest(ctx context.Context, c *call, attempt requestid.Attempt) (past pastRequest, err error) {
	if attempt.Repeat { // a deposed leader may lack the result, and would refuse the call for the wrong reason
		if err := t.Barrier(ctx); err != nil {
			return past, err
		}
	}
	err = t.View(func(v *fsm.View) error {
		if claim := c.terms.GetKey(); len(claim) > 0 {
			past.result, past.found = v.StepResult(claim, c.key[:])
			return nil
		}
		past.result, past.found = v.RequestResult(c.key[:])
		forgotten := v.RequestLog().Forgotten
		past.forgotten = attempt.Repeat && forgotten != 0 && attempt.Age+requestTransit >= t.clock.now()-forgotten
		return nil
	})
	return past, err
}

// rememberReply records the reply to a call of several commands. If that fails, a repeat finds the
// requested state and has nothing left to do.
func (t *term) rememberReply(ctx context.Context, reply proto.Message) {
	if data, err := proto.Marshal(reply); err == nil {
		_, _ = t.Propose(context.WithoutCancel(ctx), &fsmpb.Command{Command: &fsmpb.Command_Reply{Reply: &fsmpb.Reply{Message: data}}})
	}
}
