package agent

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/retry"
	"pstorage/meta/hapb"
)

const (
	// beat is agreed with the leader: how often a node sends a message, at least.
	beat = 500 * time.Millisecond
	// silence is how long the leader may leave messages unconfirmed before another stream is tried.
	// The lease has to survive that.
	silence = 1200 * time.Millisecond
	// firstPause and lastPause bound the pause between two streams.
	firstPause = 50 * time.Millisecond
	lastPause  = 500 * time.Millisecond
)

var (
	errSilent = errors.New("the leader is not acknowledging this node's heartbeats")
	errEnded  = errors.New("the lease has expired")
)

// heartbeat attends the leader until Stop.
func (a *Agent) heartbeat() {
	backoff, said := retry.NewBackoff(firstPause, lastPause), ""
	for a.ctx.Err() == nil {
		confirmed, err := a.heartbeatStream()
		if confirmed {
			backoff.Reset()
			said = ""
		}
		if a.ctx.Err() != nil {
			return
		}
		if text := status.Convert(err).Message(); text != said {
			a.log.Info("heartbeat to the leader failed", "error", err)
			said = text
		}
		retry.Wait(a.ctx.Done(), backoff.NextBackOff())
	}
}

// stream is one attendance of the leader.
type stream struct {
	a      *Agent
	calls  hapb.HA_AttendClient
	number uint64                   // of the last message sent
	sent   map[uint64]time.Duration // when messages were sent that are not confirmed
	oldest time.Duration            // when the last message was sent that is confirmed, or the stream began

	// as last sent
	links  *hapb.Links
	report *hapb.Report
	load   time.Duration
}

// heartbeatStream attends the leader until the stream breaks, or does not confirm messages any
// more.
func (a *Agent) heartbeatStream() (confirmed bool, err error) {
	ctx, end := context.WithCancelCause(a.ctx)
	defer end(nil)
	a.forget(end)
	calls, err := a.cfg.HA.Attend(ctx)
	if err != nil {
		return false, err
	}
	s := &stream{a: a, calls: calls, sent: map[uint64]time.Duration{}, oldest: a.cfg.Lease.Now()}
	received := make(chan *hapb.ToNode)
	failed := make(chan error, 1)
	a.wg.Go(func() { failed <- receive(ctx, calls, received) })
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case m := <-received:
			confirmed = true
			s.take(m)
			continue
		case err := <-failed:
			return confirmed, cmp.Or(context.Cause(ctx), err)
		case <-a.news:
		case <-timer.C:
		}
		if a.cfg.Lease.Now()-s.oldest > silence {
			return confirmed, errSilent
		}
		if s.send() != nil {
			return confirmed, cmp.Or(context.Cause(ctx), <-failed) // the reason is what Recv returns
		}
		timer.Reset(beat)
	}
}

// forget forgets the number of the last orders, which were on another stream. end ends the new one.
func (a *Agent) forget(end context.CancelCauseFunc) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.number, a.end = 0, end
}

func receive(ctx context.Context, calls hapb.HA_AttendClient, received chan<- *hapb.ToNode) error {
	for {
		m, err := calls.Recv()
		if err != nil {
			return err
		}
		select {
		case received <- m:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// take follows a message of the leader.
func (s *stream) take(m *hapb.ToNode) {
	sent, known := s.sent[m.GetConfirmed()]
	if !known {
		m.Confirmed = 0
	}
	for n := range s.sent {
		if n <= m.GetConfirmed() {
			delete(s.sent, n)
		}
	}
	s.oldest, s.a.confirmed = max(s.oldest, sent), max(s.a.confirmed, sent)
	s.a.take(m, sent)
}

// send sends a message, with whatever has changed since the last one.
func (s *stream) send() error {
	now := s.a.cfg.Lease.Now() // the lease counts from before anything is read or sent
	s.number++
	m := &hapb.FromNode{Number: s.number, Late: now-s.a.confirmed > silence}
	if s.number == 1 {
		m.Hello = s.a.cfg.Hello
	}
	if links := s.a.links(); !proto.Equal(links, s.links) || s.number == 1 {
		s.links, m.Links = links, links
	}
	if report := s.a.report(); !proto.Equal(report, s.report) || s.number == 1 {
		s.report, m.Report = report, report
	}
	if s.number == 1 || now-s.load >= loadInterval {
		s.load, m.Load = now, s.a.cfg.Load()
	}
	s.sent[s.number] = now
	return s.calls.Send(m)
}

// loadInterval is how often the load is sent.
const loadInterval = 5 * time.Second
