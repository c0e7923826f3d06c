package forward

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/target/forward/forwardpb"
)

const (
	// sessionBudget limits the memory for the requests and replies of one session. Each request
	// counts as at least minCost, which allows 1,024 at a time.
	sessionBudget = 2 * block.MaxTransfer
	minCost       = 64 << 10

	forwardedFlags = block.FUA | block.ImpliedFUA | block.NoUnmap | block.Atomic | block.RetriesNoSpace
)

// session is the holder's end of a connection from another front end.
type session struct {
	held   *held
	peer   *stream
	hello  *forwardpb.Hello
	record *peer
	hangUp context.CancelFunc
	budget *semaphore.Weighted
	wake   chan struct{} // there are replies to send
	// drained is closed when the session has stopped and has no request in flight.
	drained chan struct{}

	mu       sync.Mutex
	stopped  bool // it starts no more requests
	aborted  bool // its connection has ended, so no reply arrives
	doubtful bool // a request was started and gets no reply
	inFlight int
	replies  []queuedReply
	hurried  []uint64 // from the last heartbeat
	unwanted []uint64 // likewise
	welcomed bool
	revision uint64 // of the replaced connections in its welcome
}

type queuedReply struct {
	*forwardpb.Reply
	cost int64
}

func newSession(h *held, peer *stream, hello *forwardpb.Hello, hangUp context.CancelFunc) *session {
	return &session{held: h, peer: peer, hello: hello, hangUp: hangUp, budget: semaphore.NewWeighted(sessionBudget),
		wake: make(chan struct{}, 1), drained: make(chan struct{})}
}

// begin admits the session, and waits until those that it replaces have drained (R20session,
// R20drain).
func (s *session) begin(ctx context.Context) error {
	switch {
	case s.hello.Version != version:
		return errVersion
	case s.held == nil || s.held.LeaseLost():
		return errNotHeld
	}
	older, err := s.held.add(s)
	if err != nil {
		return err
	}
	for _, o := range older {
		o.abort()
	}
	for _, o := range older {
		select {
		case <-o.drained:
		case <-ctx.Done():
			s.stop()
			return errReplaced
		}
	}
	if s.held.replace(ctx, decodeNames(s.hello.Replaced)) != nil {
		s.stop()
		return errReplaced
	}
	s.held.share()
	return nil
}

// welcome returns the answer to the Hello. A replacement that it lacks ends the session.
func (s *session) welcome() *forwardpb.Welcome {
	atomic, clients := s.held.AtomicWrites(), s.held.clients
	s.mu.Lock()
	defer s.mu.Unlock()
	replaced, revision := clients.replacements()
	s.welcomed, s.revision = true, revision
	return &forwardpb.Welcome{AtomicMost: atomic.Most, AtomicGranularity: atomic.Granularity, AtomicWithin: atomic.Within,
		Replaced: replaced.encode(), Overtaken: s.record.isOvertaken(), KnowsReplaced: clients.knows(decodeNames(s.hello.Replaced))}
}

func (s *session) welcomedBefore(revision uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.welcomed && s.revision < revision
}

// run serves the session until its connection ends.
func (s *session) run(ctx context.Context) {
	log := s.held.node.cfg.Logger.With("volume", s.held.Path(), "host", s.hello.Host)
	log.Info("accepting forwarded requests")
	s.peer.heard = s.record.hear
	var writer sync.WaitGroup
	writer.Go(func() {
		if s.write(ctx) != nil {
			s.abort()
		}
	})
	err := s.read(ctx)
	s.abort()
	writer.Wait()
	log.Info("forwarding session ended", "reason", err)
}

// read starts the requests as they arrive. A stopped session discards them, because closing a
// socket with unread data would destroy the replies in transit.
func (s *session) read(ctx context.Context) error {
	for {
		m := &forwardpb.Request{}
		if err := readFrame(s.peer.in, maxMessage, m); err != nil {
			return err
		}
		if m.Id == 0 {
			s.change(func() { s.hurried, s.unwanted = m.Hurried, m.Unwanted })
			continue
		}
		cost := max(minCost, int64(len(m.Data)+len(m.Compare)), int64(min(m.Extents, maxExtents))*64)
		if block.Op(m.Op) == block.Read {
			if m.Length < 0 || m.Length > block.MaxTransfer {
				return fmt.Errorf("%w: a read of %d bytes", errProtocol, m.Length)
			}
			cost = max(cost, m.Length)
		}
		if err := s.budget.Acquire(ctx, cost); err != nil {
			return err
		}
		if s.enter() {
			s.start(ctx, m, cost)
		} else {
			s.budget.Release(cost)
		}
	}
}

// enter counts a request as in flight, unless the session has stopped.
func (s *session) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stopped {
		s.inFlight++
	}
	return !s.stopped
}

func (s *session) start(ctx context.Context, m *forwardpb.Request, cost int64) {
	s.held.Grow(m.Size)
	reply := queuedReply{&forwardpb.Reply{Id: m.Id}, cost}
	if m.Extents > 0 {
		go func() {
			extents, err := s.held.Extents(ctx, m.Offset, m.Length, int(min(m.Extents, maxExtents)))
			for _, e := range extents {
				reply.Extents = append(reply.Extents, &forwardpb.Extent{Offset: e.Offset, Length: e.Length, Allocated: e.Allocated, Zero: e.Zero})
			}
			s.finish(reply, err)
		}()
		return
	}
	r := &block.Request{Op: block.Op(m.Op), Flags: block.Flags(m.Flags) & forwardedFlags, Offset: m.Offset, Length: m.Length,
		Data: m.Data, Compare: m.Compare, Done: s, Owner: reply}
	if r.Op == block.Read {
		r.Data = make([]byte, r.Length)
	}
	if m.Resumed {
		s.held.ResumedSince(m.KnownLosses)
	}
	if len(m.Connections) > 0 {
		s.held.clients.introduce(decodeNames(m.Connections))
	}
	if block.Modifies(r) {
		s.record.countWrite()
	}
	s.held.Volume.Submit([]*block.Request{r})
}

// Complete implements block.Completer.
func (s *session) Complete(batch []*block.Request) {
	for _, r := range batch {
		reply := r.Owner.(queuedReply)
		if reply.Miscompare = uint32(r.Miscompare); r.Op == block.Read && r.Err == nil {
			reply.Data = r.Data
		}
		s.finish(reply, r.Err)
	}
}

// Hurries implements block.Hurrier: a handover or a detach waits until a stopped session has
// drained, and the other front end may be waiting to end a connection.
func (s *session) Hurries(r *block.Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, hurried := slices.BinarySearch(s.hurried, r.Owner.(queuedReply).Id)
	return s.stopped || hurried
}

// Abandons implements block.Abandoner. After an abort, the other front end resends the requests
// that its clients still want.
func (s *session) Abandons(r *block.Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, unwanted := slices.BinarySearch(s.unwanted, r.Owner.(queuedReply).Id)
	return s.aborted || unwanted
}

// finish queues a reply. A request that fails because the lease or the session has ended gets
// none: the other front end sends it again.
func (s *session) finish(reply queuedReply, err error) {
	unanswered := errors.Is(err, block.ErrLostLease) || errors.Is(err, block.ErrClosed)
	setError(reply.Reply, err)
	s.change(func() {
		s.inFlight--
		unanswered = unanswered || s.aborted && errors.Is(err, block.ErrAbandoned)
		if s.doubtful = s.doubtful || unanswered; !unanswered {
			s.replies = append(s.replies, reply)
		}
	})
	if unanswered {
		s.abort()
	}
}

// change calls f under the lock, and notices when the session has drained.
func (s *session) change(f func()) {
	s.mu.Lock()
	before := s.stopped && s.inFlight == 0
	f()
	drained := !before && s.stopped && s.inFlight == 0
	s.mu.Unlock()
	retry.Wake(s.wake)
	if drained {
		close(s.drained)
		s.held.remove(s)
	}
}

func (s *session) stop() { s.change(func() { s.stopped = true }) }

func (s *session) abort() {
	s.hangUp()
	s.change(func() { s.stopped, s.aborted = true, true })
}

func (s *session) reportLoss() {
	s.change(func() { s.replies = append(s.replies, queuedReply{Reply: &forwardpb.Reply{Loss: true}}) })
}

// sayGoodbye asks the other front end to end the stopped session.
func (s *session) sayGoodbye() {
	s.change(func() {
		if s.doubtful || s.inFlight > 0 || s.record.isOvertaken() {
			s.hangUp()
			return
		}
		s.replies = append(s.replies, queuedReply{Reply: &forwardpb.Reply{Goodbye: true}})
	})
}

// write sends the welcome, and then replies and heartbeats.
func (s *session) write(ctx context.Context) error {
	err := s.peer.send(s.welcome())
	heartbeat := time.NewTicker(heartbeatInterval)
	defer heartbeat.Stop()
	for err == nil {
		select {
		case <-s.wake:
			err = s.sendReplies()
		case <-heartbeat.C:
			err = s.sendWithin(&forwardpb.Reply{}, true)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

func (s *session) sendReplies() error {
	s.mu.Lock()
	replies := s.replies
	s.replies = nil
	s.mu.Unlock()
	for i, r := range replies {
		if err := s.sendWithin(r.Reply, i == len(replies)-1); err != nil {
			return err
		}
		s.budget.Release(r.cost)
	}
	return nil
}

// sendWithin sends a reply with a deadline: the reader may be waiting for the budget, and then does
// not notice a silent peer.
func (s *session) sendWithin(r *forwardpb.Reply, last bool) error {
	if err := s.peer.add(r); err != nil || !last && len(s.peer.out) < ioSize {
		return err
	}
	_ = s.peer.conn.SetWriteDeadline(time.Now().Add(silenceTimeout + time.Duration(len(s.peer.out)/ioSize)*time.Second)) // if that fails, so does the write
	return s.peer.flush()
}
