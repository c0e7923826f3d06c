package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"pstorage/meta/hapb"
)

// fakeLease is a lease in virtual time.
type fakeLease struct {
	mu     sync.Mutex
	began  time.Time
	until  time.Duration
	bound  bool
	events *events
}

func (l *fakeLease) Bind() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bound = true
}

func (l *fakeLease) Unbind() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bound, l.until = false, 0
}

func (l *fakeLease) Now() time.Duration { return time.Since(l.began) }

func (l *fakeLease) Confirmed(sent, hold time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bound {
		l.until = max(l.until, sent+hold)
	}
}

func (l *fakeLease) Until() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.until
}

func (l *fakeLease) Valid() bool { return l.Now() < l.Until() }

// events is what happens to parts, in order.
type events struct {
	mu   sync.Mutex
	list []string
}

func (e *events) add(format string, args ...any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = append(e.list, fmt.Sprintf(format, args...))
}

// take returns the events since the last call. Resources are suspended in any order.
func (e *events) take() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	defer func() { e.list = nil }()
	if len(e.list) > 0 && strings.Contains(e.list[0], ":suspend") {
		slices.Sort(e.list)
	}
	return strings.Join(e.list, " ")
}

// fakePart is a part that reports what is called. Its calls fail, or hang, once if they are in fail
// or hang.
type fakePart struct {
	name   string
	leader *fakeLeader
	mu     sync.Mutex
	runs   bool
}

var errBroken = errors.New("broken")

func (p *fakePart) call(ctx context.Context, what string, runs bool) error {
	p.leader.events.add("%s:%s", p.name, what)
	p.leader.mu.Lock()
	key := p.name + ":" + what
	hangs, fails := p.leader.hang[key], p.leader.fail[key]
	delete(p.leader.fail, key)
	p.leader.mu.Unlock()
	if hangs {
		<-ctx.Done()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	if fails {
		return errBroken
	}
	p.runs = runs
	return nil
}

func (p *fakePart) Start(ctx context.Context) error {
	if !p.leader.lease.Valid() {
		p.leader.t.Errorf("%s is started without a lease", p.name)
	}
	return p.call(ctx, "start", true)
}

func (p *fakePart) Stop(ctx context.Context, force bool) error {
	if force {
		return p.call(ctx, "force", false)
	}
	return p.call(ctx, "stop", false)
}

func (p *fakePart) Suspend() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.runs {
		p.leader.events.add("%s:suspend@%v", p.name, p.leader.lease.Now())
	}
	p.runs = false
}

func (p *fakePart) Prepare(ctx context.Context) error { return p.call(ctx, "prepare", false) }

func (p *fakePart) Quiesce(ctx context.Context) error { return p.call(ctx, "quiesce", true) }

// Clients has a client as long as the part runs.
func (p *fakePart) Clients() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.runs {
		return nil
	}
	return []string{p.name}
}

func (p *fakePart) Resume() { p.leader.events.add("%s:resume", p.name) }

// fakeDisk is a part that others wait for.
type fakeDisk struct{ *fakePart }

func (d fakeDisk) Abort(ctx context.Context) error { return d.call(ctx, "abort", false) }

// fakeLeader is the leading metadata server. It confirms each message unless it is mute.
type fakeLeader struct {
	hapb.HAClient
	t      *testing.T
	lease  *fakeLease
	events *events

	mu     sync.Mutex
	mute   bool
	fail   map[string]bool
	hang   map[string]bool
	orders *hapb.Orders
	number uint64
	last   *hapb.Report
	stream *fakeStream
	opened int
	moves  uint64 // how often resources have gone to other nodes

	clients []string // that were given to the parts made last
}

type fakeStream struct {
	grpc.ClientStream
	leader *fakeLeader
	ctx    context.Context
	down   chan *hapb.ToNode
}

func (l *fakeLeader) Attend(ctx context.Context, _ ...grpc.CallOption) (hapb.HA_AttendClient, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.number = 0
	l.opened++
	l.stream = &fakeStream{leader: l, ctx: ctx, down: make(chan *hapb.ToNode, 1000)}
	return l.stream, nil
}

func (s *fakeStream) Send(m *hapb.FromNode) error {
	l := s.leader
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.ctx.Err() != nil {
		return io.EOF
	}
	if l.mute {
		return nil
	}
	if m.Report != nil {
		l.last = m.Report
	}
	if (m.Number == 1) != (m.Hello != nil) {
		l.t.Errorf("message %d: hello %v", m.Number, m.Hello)
	}
	s.down <- &hapb.ToNode{Confirmed: m.Number, HoldMs: 2000}
	if m.Number == 1 && l.orders != nil {
		l.send()
	}
	return nil
}

// send sends the orders. The caller holds mu.
func (l *fakeLeader) send() {
	l.number++
	l.orders.Number = l.number
	l.stream.down <- &hapb.ToNode{Orders: l.orders}
}

func (s *fakeStream) Recv() (*hapb.ToNode, error) {
	select {
	case m := <-s.down:
		return m, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// order orders resources that have parts by these names, as "one:a,b".
func (l *fakeLeader) order(action hapb.Order_Action, within time.Duration, resources ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.orders = &hapb.Orders{Joined: true}
	for _, text := range resources {
		name, parts, _ := strings.Cut(text, ":")
		r := &hapb.Resource{Name: name}
		for p := range strings.SplitSeq(parts, ",") {
			r.Parts = append(r.Parts, &hapb.Part{Part: &hapb.Part_Script{Script: p}})
		}
		l.orders.Orders = append(l.orders.Orders, &hapb.Order{Resource: r, Generation: 1 + l.moves,
			Action: action, Clients: clientsOf(action), WithinMs: uint32(within / time.Millisecond)})
	}
	if l.stream != nil && !l.mute {
		l.send()
	}
}

// clientsOf returns the clients in orders of a kind.
func clientsOf(action hapb.Order_Action) []string {
	if action == hapb.Order_SERVE {
		return []string{"client"}
	}
	return nil
}

func (l *fakeLeader) set(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// states returns the last report, as "one=SERVING(reason)".
func (l *fakeLeader) states() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all []string
	for _, s := range l.last.GetServing() {
		text := s.Name + "=" + s.State.String()
		if s.Failure != "" {
			text += "(" + s.Failure + ")"
		}
		all = append(all, text)
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// newAgent starts an agent whose leader and parts are fake.
func newAgent(t *testing.T) *fakeLeader { return newAgentIn(t, Directory(t.TempDir())) }

// newAgentIn is newAgent with the records of an earlier one.
func newAgentIn(t *testing.T, records Records) *fakeLeader {
	e := &events{}
	l := &fakeLeader{t: t, events: e, lease: &fakeLease{began: time.Now(), events: e}, fail: map[string]bool{}, hang: map[string]bool{}}
	a := New(Config{HA: l, Records: records, Lease: l.lease, Hello: &hapb.Hello{},
		Links: func([]netip.Addr) *hapb.Links { return &hapb.Links{} }, Load: func() *hapb.Load { return &hapb.Load{} },
		Parts: func(of Context, p *hapb.Part) (Part, error) {
			l.set(func() { l.clients = of.Clients })
			checks := map[string]error{"impaired": Impaired{errBroken}, "failing": errBroken}
			if err := checks[p.GetScript()]; err != nil {
				return checkedPart{&fakePart{name: p.GetScript(), leader: l}, err}, nil
			}
			if p.GetScript() == "unknown" {
				return nil, errors.New("not on this node")
			}
			if p.GetScript() == "disk" {
				return fakeDisk{&fakePart{name: "disk", leader: l}}, nil
			}
			return &fakePart{name: p.GetScript(), leader: l}, nil
		}})
	a.Start()
	t.Cleanup(func() { a.Stop(context.Background()) })
	return l
}
