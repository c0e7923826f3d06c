package ha

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/health"
)

// lab is a cluster in memory, in virtual time, with nodes that do what they are told.
type lab struct {
	t       testing.TB
	cluster *metatest.Cluster
	log     syncBuffer
	running sync.WaitGroup
	deposed atomic.Bool            // the leader cannot prove that it leads
	loses   atomic.Bool            // it does not learn the outcome of entries that place resources
	before  atomic.Pointer[func()] // called before such an entry is committed; nil: nothing is

	mu      sync.Mutex
	lag     func() time.Duration // how long a message takes on streams that are opened from now on; nil: no time
	service *Service
	boxes   map[string]*box
	wrong   string // what must never be, and was
}

type syncBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(p)
}

func (b *syncBuffer) text() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.String()
}

// inLab runs a test with nodes a, b and c, which have joined.
func inLab(t *testing.T, test func(l *lab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := &lab{t: t, cluster: metatest.New(t), boxes: map[string]*box{}}
		l.cluster.Lose = func(c *fsmpb.Command) bool { return c.GetPlaceResource() != nil && l.loses.Load() }
		l.cluster.Before = func(c *fsmpb.Command) {
			if do := l.before.Load(); c.GetPlaceResource() != nil && do != nil {
				(*do)()
			}
		}
		l.lead()
		for _, id := range []string{"a", "b", "c"} {
			l.add(id)
			if _, err := l.now().Join(context.Background(), &hapb.JoinRequest{HostId: id, Name: "node-" + id}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		test(l)
		for _, b := range l.boxes {
			b.end()
		}
		l.running.Wait()
		l.cluster.Close()
		l.now().Wait()
		synctest.Wait()
		if l.wrong != "" {
			t.Errorf("%s\n%s", l.wrong, l.log.text())
		}
	})
}

// prover is a leader that may not be able to prove that it leads.
type prover struct {
	Leader
	deposed *atomic.Bool
}

func (p *prover) Verify(ctx context.Context) error {
	if p.deposed.Load() {
		return leader.ErrDeposed
	}
	return p.Leader.Verify(ctx)
}

// lead begins a new term.
func (l *lab) lead() {
	leads := l.cluster.Lead()
	s := New(&prover{leads, &l.deposed}, func() {}, slog.New(slog.NewTextHandler(&l.log, nil)))
	leads.Watch(s.Conditions)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.service = s
}

func (l *lab) now() *Service {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.service
}

// resource adds a resource with an address of its own.
func (l *lab) resource(name string, last int) {
	l.t.Helper()
	address := &hapb.Part{Part: &hapb.Part_Address{Address: fmt.Sprint("10.0.0.", last)}}
	if _, err := l.now().SetResource(context.Background(), &hapb.SetResourceRequest{Create: true,
		Resource: &hapb.Resource{Name: name, Parts: []*hapb.Part{address}}}); err != nil {
		l.t.Fatal(err)
	}
}

// whoServes returns the nodes that serve a resource now.
func (l *lab) whoServes(name string) (out []string) {
	for _, id := range slices.Sorted(maps.Keys(l.boxes)) {
		if l.boxes[id].serves(name) {
			out = append(out, id)
		}
	}
	return out
}

// check notes if two nodes serve the same (R16).
func (l *lab) check(name string) {
	if who := l.whoServes(name); len(who) > 1 {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.wrong == "" {
			l.wrong = fmt.Sprintf("%s is served by %v", name, who)
		}
	}
}

// served waits until a node serves a resource, and returns which, and how long that took.
func (l *lab) served(name string, within time.Duration) (node string, took time.Duration) {
	l.t.Helper()
	for began := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		if who := l.whoServes(name); len(who) == 1 {
			return who[0], time.Since(began)
		}
		if time.Since(began) > within {
			l.t.Fatalf("%s is not served within %v\n%s", name, within, l.log.text())
		}
	}
}

func (l *lab) status(name string) *hapb.Resource {
	l.t.Helper()
	r, err := l.now().Status(context.Background(), &hapb.StatusRequest{Resource: name, Events: true})
	if err != nil || len(r.Resources) != 1 {
		l.t.Fatalf("%v, %v", r, err)
	}
	return r.Resources[0]
}

// box is a node, as far as the leader sees it.
type box struct {
	lab         *lab
	id          string
	incarnation uint64

	mu      sync.Mutex
	cut     bool // it reaches nobody
	off     bool // for good
	until   time.Time
	runs    map[string]uint64 // what is served, with its generation
	orders  *hapb.Orders      // on the present stream
	fails   map[string]bool
	clients []string
	hangs   bool // starts nothing, and reports no failure
	keeps   bool // hands nothing over
	stuck   bool // cannot stop anything
	stop    func()

	isolated, told bool // nobody answers it in its network; what the leader was told last
}

func (l *lab) add(id string) *box {
	b := &box{lab: l, id: id, runs: map[string]uint64{}, fails: map[string]bool{}}
	l.mu.Lock()
	l.boxes[id] = b
	l.mu.Unlock()
	l.running.Go(b.run)
	return b
}

func (b *box) set(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
}

func (b *box) end() {
	b.set(func() { b.off = true })
	b.hangUp()
}

// hangUp breaks the node's stream.
func (b *box) hangUp() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stop != nil {
		b.stop()
	}
}

// serves tells whether clients are answered.
func (b *box) serves(name string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, runs := b.runs[name]
	return runs && !b.off && time.Now().Before(b.until)
}

// isValid tells whether the node has its lease.
func (b *box) isValid() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Now().Before(b.until)
}

func (b *box) isOff() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.off
}

// pipe is the stream between a node and the leader.
type pipe struct {
	ctx  context.Context
	up   chan *hapb.FromNode
	down chan *hapb.ToNode
}

func (p *pipe) Recv() (*hapb.FromNode, error) {
	select {
	case m := <-p.up:
		return m, nil
	case <-p.ctx.Done():
		return nil, p.ctx.Err()
	}
}

func (p *pipe) Send(m *hapb.ToNode) error {
	select {
	case p.down <- m:
		return nil
	case <-p.ctx.Done():
		return p.ctx.Err()
	}
}

func (p *pipe) Context() context.Context     { return p.ctx }
func (p *pipe) SetHeader(metadata.MD) error  { return nil }
func (p *pipe) SendHeader(metadata.MD) error { return nil }
func (p *pipe) SetTrailer(metadata.MD)       {}
func (p *pipe) SendMsg(any) error            { return nil }
func (p *pipe) RecvMsg(any) error            { return nil }

// delayed passes messages on in order, each after a while.
func delayed[M any](l *lab, ctx context.Context, to chan M) (from chan M) {
	l.mu.Lock()
	lag := l.lag
	l.mu.Unlock()
	if lag == nil {
		return to
	}
	type late struct {
		m   M
		due time.Time
	}
	queue := make(chan late, 100)
	from = make(chan M, 100)
	l.running.Go(func() {
		for {
			select {
			case m := <-from:
				queue <- late{m, time.Now().Add(lag())}
			case <-ctx.Done():
				return
			}
		}
	})
	l.running.Go(func() {
		for {
			select {
			case m := <-queue:
				time.Sleep(time.Until(m.due))
				to <- m.m
			case <-ctx.Done():
				return
			}
		}
	})
	return from
}

// run attends the leader until the node is switched off.
func (b *box) run() {
	for !b.isOff() {
		ctx, cancel := context.WithCancel(context.Background())
		here := &pipe{ctx, make(chan *hapb.FromNode, 100), make(chan *hapb.ToNode, 100)} // the node's end
		there := &pipe{ctx, here.up, delayed(b.lab, ctx, here.down)}
		here.up = delayed(b.lab, ctx, here.up)
		b.set(func() { b.orders, b.stop = nil, cancel })
		service := b.lab.now()
		b.lab.running.Go(func() {
			_ = service.Attend(there)
			cancel()
		})
		b.heartbeat(here)
		cancel()
		time.Sleep(50 * time.Millisecond)
	}
}

func (b *box) heartbeat(p *pipe) {
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	sent, number, lastSeen := map[uint64]time.Time{}, uint64(0), time.Now()
	send := func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.cut {
			return
		}
		number++
		sent[number] = time.Now()
		p.up <- b.message(number)
	}
	for send(); ; {
		select {
		case m := <-p.down:
			if !b.receives() {
				continue
			}
			lastSeen = time.Now()
			if b.take(m, sent[m.Confirmed]) {
				send()
			}
		case <-tick.C:
			if time.Since(lastSeen) > 1200*time.Millisecond {
				return
			}
			send()
		case <-p.ctx.Done():
			return
		}
	}
}

func (b *box) receives() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.cut && !b.off
}

// message makes the next message. b.mu is held.
func (b *box) message(number uint64) *hapb.FromNode {
	m := &hapb.FromNode{Number: number, Report: &hapb.Report{Orders: b.orders.GetNumber()}}
	if number == 1 {
		m.Hello = &hapb.Hello{HostId: b.id, Name: "node-" + b.id, Place: "here/" + b.id, Incarnation: b.incarnation, Client: bytes.Repeat([]byte(b.id), 16)}
	}
	if number == 1 || b.isolated != b.told {
		link := &hapb.Link{Name: "eth0", Up: true, Networks: []string{fmt.Sprintf("10.0.0.%d/24", 200+b.id[0]-'a')}}
		if b.told = b.isolated; b.isolated {
			link.Isolated = link.Networks
		}
		m.Links = &hapb.Links{Links: []*hapb.Link{link}}
	}
	for _, name := range slices.Sorted(maps.Keys(b.runs)) {
		m.Report.Serving = append(m.Report.Serving, &hapb.Serving{Name: name, Generation: b.runs[name], State: hapb.Serving_SERVING, Clients: b.clients})
	}
	for _, o := range b.orders.GetOrders() {
		r := &hapb.Serving{Name: o.Resource.Name, Generation: o.Generation}
		_, runs := b.runs[r.Name]
		switch {
		case runs && o.Action == hapb.Order_HAND_OVER:
			i := slices.IndexFunc(m.Report.Serving, func(s *hapb.Serving) bool { return s.Name == r.Name })
			m.Report.Serving[i].State, m.Report.Serving[i].Failure = hapb.Serving_KEPT, "it is busy"
			continue
		case runs:
			continue
		case o.Action == hapb.Order_STOP && b.stuck:
			r.State, r.Failure = hapb.Serving_STOPPING, "the mount is busy"
		case o.Action == hapb.Order_PREPARE:
			r.State = hapb.Serving_PREPARED
		case o.Action == hapb.Order_SERVE && b.fails[r.Name]:
			r.State, r.Failure = hapb.Serving_FAILED, "it does not start"
		}
		m.Report.Serving = append(m.Report.Serving, r)
	}
	return m
}

// take obeys a message, and tells whether there is something to report.
func (b *box) take(m *hapb.ToNode, sent time.Time) (news bool) {
	b.mu.Lock()
	if m.Orders != nil {
		news = true
		b.orders = m.Orders
		b.obey()
	}
	if until := sent.Add(time.Duration(m.HoldMs) * time.Millisecond); !sent.IsZero() && until.After(b.until) {
		b.until = until
	}
	var runs []string
	for name := range b.runs {
		runs = append(runs, name)
	}
	b.mu.Unlock()
	for _, name := range runs {
		b.lab.check(name)
	}
	return news
}

// obey starts and stops what the orders say. b.mu is held.
func (b *box) obey() {
	left := map[string]uint64{}
	for _, o := range b.orders.Orders {
		name := o.Resource.Name
		generation, runs := b.runs[name]
		switch {
		case o.Action == hapb.Order_SERVE && !b.fails[name] && !b.hangs:
			left[name] = o.Generation
		case o.Action == hapb.Order_HAND_OVER && runs && b.keeps:
			left[name] = generation
		}
	}
	b.runs = left
}

// conditions calls add for each condition that the service reports.
func (l *lab) conditions(add func(health.Condition)) {
	s := l.now()
	if err := s.leader.View(func(v *fsm.View) error {
		s.Conditions(v, func(c health.Condition) { add(c.WithDefaults()) })
		return nil
	}); err != nil {
		l.t.Fatal(err)
	}
}
