package client

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	"pstorage/meta/metapb"
	"pstorage/meta/raft/position"
)

// fake is a metadata server whose answers are scripted.
type fake struct {
	metapb.UnimplementedMetaServer
	metapb.UnimplementedChunkServersServer
	address string

	mu    sync.Mutex
	calls int
	say   func(call int) error // nil: execute the call
	files map[string]*metapb.FileInfo

	members *metapb.MembersReply // nil: it does not answer
	hang    chan struct{}        // not nil: calls wait for it
	claims  []string             // the positions that the last caller of Members reported
}

// Members is answered without being counted.
func (f *fake) Members(ctx context.Context, _ *metapb.MembersRequest) (*metapb.MembersReply, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.claims = metadata.ValueFromIncomingContext(ctx, position.Header)
	if f.members == nil {
		return nil, status.Error(codes.Unavailable, "scripted")
	}
	return f.members, nil
}

func (f *fake) tell(term uint64, leader string, all ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.members = &metapb.MembersReply{Term: term, Leader: leader, ClientAddresses: all}
}

func serve(t *testing.T, say func(call int) error) *fake {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &fake{address: l.Addr().String(), say: say, files: map[string]*metapb.FileInfo{}}
	g := grpc.NewServer()
	metapb.RegisterMetaServer(g, f)
	metapb.RegisterChunkServersServer(g, f)
	go func() { _ = g.Serve(l) }()
	t.Cleanup(g.Stop)
	return f
}

func (f *fake) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.calls
}

func (f *fake) called() error {
	if f.hang != nil {
		<-f.hang
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls++
	return f.say(f.calls)
}

func (f *fake) Status(context.Context, *metapb.StatusRequest) (*metapb.StatusReply, error) {
	return &metapb.StatusReply{Cluster: f.address}, f.called()
}

func (f *fake) Create(_ context.Context, in *metapb.CreateRequest) (*metapb.FileInfo, error) {
	err := f.called()
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil && f.files[in.Path] != nil {
		return nil, status.Error(codes.AlreadyExists, "already exists")
	}
	f.files[in.Path] = &metapb.FileInfo{Path: in.Path, Size: in.Size, Own: &metapb.Attributes{ChunkSize: 64 << 20}}
	return f.files[in.Path], err
}

func (f *fake) Attach(grpc.BidiStreamingServer[metapb.FromServer, metapb.ToServer]) error {
	return f.called()
}

func with(detail protoadapt.MessageV1) error {
	s, err := status.New(codes.Unavailable, "scripted").WithDetails(detail)
	if err != nil {
		return err
	}
	return s.Err()
}

func notLeading(leader string) error { return with(&metapb.NotLeader{Leader: leader}) }

func notNow() error { return with(durationpb.New(time.Millisecond)) }

func lost() error { return status.Error(codes.Unavailable, "connection lost") }

func always(err error) func(int) error { return func(int) error { return err } }

func newClient(t *testing.T, addrs ...string) (*Client, context.Context) {
	t.Helper()
	c, err := newChecked(addrs)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	t.Cleanup(cancel)
	return c, ctx
}

func TestTheHintOfAFollowerIsFollowed(t *testing.T) {
	leader := serve(t, always(nil))
	follower := serve(t, always(notLeading(leader.address)))
	c, ctx := newClient(t, follower.address)
	for range 3 {
		r, err := c.Status(ctx, &metapb.StatusRequest{})
		if err != nil || r.Cluster != leader.address {
			t.Fatalf("%v, %v", r, err)
		}
	}
	if follower.count() != 1 {
		t.Errorf("the follower was asked %d times: the client does not remember who leads", follower.count())
	}
}

func TestWithoutAHintAllServersAreTried(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	dead := l.Addr().String()
	l.Close()
	follower, leader := serve(t, always(notLeading(""))), serve(t, always(nil))
	c, ctx := newClient(t, dead, follower.address, leader.address)
	if r, err := c.Status(ctx, &metapb.StatusRequest{}); err != nil || r.Cluster != leader.address {
		t.Fatalf("%v, %v", r, err)
	}
}

func TestAServerThatIsNamedTwiceDoesNotHideTheOthers(t *testing.T) {
	down, leader := serve(t, always(lost())), serve(t, always(nil))
	c, ctx := newClient(t, down.address, down.address, leader.address)
	if r, err := c.Status(ctx, &metapb.StatusRequest{}); err != nil || r.Cluster != leader.address {
		t.Fatalf("%v, %v", r, err)
	}
}

func TestNotNowIsAskedAgainUntilTimeIsUp(t *testing.T) {
	busy := serve(t, func(call int) error {
		if call < 4 {
			return notNow()
		}
		return nil
	})
	c, ctx := newClient(t, busy.address)
	if _, err := c.Status(ctx, &metapb.StatusRequest{}); err != nil || busy.count() != 4 {
		t.Fatalf("%v after %d calls", err, busy.count())
	}
	never := serve(t, always(notNow()))
	c, _ = newClient(t, never.address)
	short, cancel := context.WithTimeout(context.Background(), 30*time.Millisecond)
	defer cancel()
	_, err := c.Status(short, &metapb.StatusRequest{})
	if code := status.Code(err); code != codes.Unavailable && code != codes.DeadlineExceeded {
		t.Errorf("%v", err)
	}
	gone, cancelNow := context.WithCancel(context.Background())
	cancelNow()
	if _, err := c.Status(gone, &metapb.StatusRequest{}); status.Code(err) != codes.Canceled {
		t.Errorf("%v, want Canceled", err)
	}
}

func TestOtherErrorsAreReturnedAtOnce(t *testing.T) {
	f := serve(t, always(status.Error(codes.FailedPrecondition, "the lease is another's")))
	c, ctx := newClient(t, f.address)
	if _, err := c.Status(ctx, &metapb.StatusRequest{}); status.Code(err) != codes.FailedPrecondition || f.count() != 1 {
		t.Errorf("%v after %d calls", err, f.count())
	}
}

// The scripted server knows no request IDs, like that of an earlier release.
func TestARefusalAfterALostReplyIsAnUnknownOutcome(t *testing.T) {
	f := serve(t, func(call int) error {
		if call == 1 {
			return lost()
		}
		return nil
	})
	c, ctx := newClient(t, f.address)
	for _, want := range []codes.Code{codes.Unknown, codes.AlreadyExists} {
		if _, err := c.Create(ctx, &metapb.CreateRequest{Path: "/f", Size: 5}); status.Code(err) != want {
			t.Errorf("%v, want %v", err, want)
		}
	}
}

func TestAnAttemptThatReachedNoLeaderLeavesNoDoubt(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	follower, leader := serve(t, always(notLeading(""))), serve(t, always(nil))
	leader.files["/f"] = &metapb.FileInfo{Path: "/f"}
	c, ctx := newClient(t, l.Addr().String(), follower.address, leader.address)
	if _, err := c.Create(ctx, &metapb.CreateRequest{Path: "/f"}); status.Code(err) != codes.AlreadyExists {
		t.Errorf("%v, want AlreadyExists", err)
	}
}

func TestAStreamGoesToTheLeaderNextTime(t *testing.T) {
	leader := serve(t, always(nil))
	follower := serve(t, always(notLeading(leader.address)))
	c, ctx := newClient(t, follower.address)
	s, err := c.Attach(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Recv(); status.Code(err) != codes.Unavailable {
		t.Fatalf("%v, want Unavailable", err)
	}
	if s, err = c.Attach(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Recv(); status.Code(err) == codes.Unavailable || leader.count() != 1 {
		t.Errorf("%v, the leader was called %d times", err, leader.count())
	}
}

func TestAClosedClientSaysSo(t *testing.T) {
	c, ctx := newClient(t, "127.0.0.1:1")
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Status(ctx, &metapb.StatusRequest{}); status.Code(err) != codes.Canceled {
		t.Errorf("%v", err)
	}
	if _, err := New(nil); !errors.Is(err, ErrNoServers) {
		t.Errorf("%v", err)
	}
}

// stopped is a server that accepts calls and never answers, like a process after SIGSTOP.
func stopped(t *testing.T) *fake {
	t.Helper()
	f := serve(t, always(nil))
	f.hang = make(chan struct{})
	t.Cleanup(func() { close(f.hang) })
	return f
}

func TestACallThatHangsAtADeposedLeaderGoesToTheNewOne(t *testing.T) {
	old, leader := stopped(t), serve(t, always(nil))
	third := serve(t, always(notLeading("")))
	for _, f := range []*fake{leader, third} {
		f.tell(2, leader.address)
	}
	c, ctx := newClient(t, old.address, third.address, leader.address)
	if r, err := c.Status(ctx, &metapb.StatusRequest{}); err != nil || r.Cluster != leader.address {
		t.Fatalf("%v, %v", r, err)
	}
	if c.Leader() != leader.address {
		t.Errorf("the next call begins at %s", c.Leader())
	}
}

// The client stays with a slow server as long as the others name it as the leader.
func TestASlowLeaderIsWaitedFor(t *testing.T) {
	slow, other := stopped(t), serve(t, always(notLeading("")))
	other.tell(3, slow.address)
	c, ctx := newClient(t, slow.address, other.address)
	done := make(chan error, 1)
	go func() {
		_, err := c.Status(ctx, &metapb.StatusRequest{})
		done <- err
	}()
	select {
	case err := <-done:
		t.Fatalf("answered by nobody: %v", err)
	case <-time.After(2 * askAfter):
	}
	slow.hang <- struct{}{}
	if err := <-done; err != nil || other.count() != 0 {
		t.Errorf("%v; the other was called %d times", err, other.count())
	}
}

func TestAnAnswerOfAnEarlierTermIsNotAccepted(t *testing.T) {
	a, b := serve(t, always(nil)), serve(t, always(nil))
	a.tell(5, a.address)
	b.tell(4, b.address) // cut off since term 4
	c, ctx := newClient(t, a.address, b.address)
	if l := c.askAll(ctx, "elsewhere"); l != a.address {
		t.Errorf("%s is believed", l)
	}
	if l := c.askOne(ctx, a.address); l != "" {
		t.Errorf("%s of term 4 is believed after term 5", l)
	}
}

func TestAStreamToADeposedLeaderEnds(t *testing.T) {
	old, leader := stopped(t), serve(t, always(nil))
	leader.tell(2, leader.address)
	c, ctx := newClient(t, old.address, leader.address)
	s, err := c.Attach(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Recv(); status.Code(err) != codes.Unavailable {
		t.Fatalf("%v, want Unavailable", err)
	}
	if c.Leader() != leader.address {
		t.Errorf("the next stream goes to %s", c.Leader())
	}
}

// A chunk server's stream can outlive its leader. A restored metadata server that is probed in the
// meantime must get the chunk server's current position, not the one from when the stream began.
func TestTheProbesOfAStreamReportTheCurrentPosition(t *testing.T) {
	old, probed := stopped(t), serve(t, always(nil))
	probed.tell(2, probed.address)
	c, ctx := newClient(t, old.address, probed.address)
	claim := func(index uint64) position.Claim {
		return position.Claim{Cluster: "ab", Who: "chunk server 1025", Position: position.Position{Term: 1, Index: index}}
	}
	var index atomic.Uint64
	ctx = position.Report(ctx, func() position.Claim { return claim(index.Load()) })
	index.Store(7)
	s, err := c.Attach(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Recv(); status.Code(err) != codes.Unavailable {
		t.Fatalf("%v, want Unavailable", err)
	}
	probed.mu.Lock()
	defer probed.mu.Unlock()
	if want := []string{claim(7).Encode()}; !slices.Equal(probed.claims, want) {
		t.Errorf("the probe reported %q, want %q", probed.claims, want)
	}
}

func TestTheServersThatTheLeaderNamesAreLearned(t *testing.T) {
	leader, next := serve(t, always(nil)), serve(t, always(nil))
	leader.tell(1, leader.address, leader.address, next.address)
	learned := make(chan []string, 1)
	c, err := newChecked([]string{leader.address}, WithLearned(func(a []string) { learned <- a }))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx := t.Context()
	if _, err := c.Status(ctx, &metapb.StatusRequest{}); err != nil {
		t.Fatal(err)
	}
	if got := <-learned; len(got) != 2 || got[1] != next.address {
		t.Fatalf("learned %v", got)
	}
	// The one that the client was given is gone; it finds the other.
	leader.mu.Lock()
	leader.say = always(lost())
	leader.mu.Unlock()
	if r, err := c.Status(ctx, &metapb.StatusRequest{}); err != nil || r.Cluster != next.address {
		t.Errorf("%v, %v", r, err)
	}
}

func TestAShortLivedClientLearnsOfAddedAndRemovedServers(t *testing.T) {
	leader, other := serve(t, always(nil)), serve(t, always(nil))
	one, both := []string{leader.address}, []string{leader.address, other.address}
	for _, test := range []struct{ given, members []string }{{one, both}, {both, one}} {
		leader.tell(1, leader.address, test.members...)
		var learned []string
		c, err := newChecked(test.given, WithLearned(func(a []string) { learned = a }))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Status(t.Context(), &metapb.StatusRequest{}); err != nil {
			t.Error(err)
		}
		if err := c.Close(); err != nil || !slices.Equal(learned, test.members) {
			t.Errorf("learned %v, %v; want %v", learned, err, test.members)
		}
	}
}

// A chunk server makes no calls except its stream.
func TestTheServersAreLearnedByAStreamToo(t *testing.T) {
	leader, next := serve(t, always(nil)), serve(t, always(nil))
	leader.tell(1, leader.address, leader.address, next.address)
	leader.hang = make(chan struct{})
	t.Cleanup(func() { close(leader.hang) })
	learned := make(chan []string, 1)
	c, err := newChecked([]string{leader.address}, WithLearned(func(a []string) { learned <- a }))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Attach(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := <-learned; len(got) != 2 || got[1] != next.address {
		t.Errorf("learned %v", got)
	}
}

// lateTimer has a deadline, but never ends, like a context whose timer has not run yet.
type lateTimer struct {
	context.Context
	deadline time.Time
}

func (c lateTimer) Deadline() (time.Time, bool) { return c.deadline, true }

// The gRPC server resets a stream at its deadline, which can precede the client's own timer.
func TestACallWhoseTimeIsUpLeavesTheServerThatDidNotAnswer(t *testing.T) {
	for _, first := range []string{"client", "server"} {
		silent, leader := stopped(t), serve(t, always(nil))
		c, ctx := newClient(t, silent.address, leader.address)
		deadline := time.Now().Add(50 * time.Millisecond)
		short, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		if first == "server" {
			short = lateTimer{ctx, deadline}
		}
		if _, err := c.Status(short, &metapb.StatusRequest{}); err == nil {
			t.Fatal("a server that hangs has answered")
		}
		if next := c.Leader(); next != leader.address {
			t.Fatalf("after a timeout at the %s, the next call begins at the same server", first)
		}
		if r, err := c.Status(ctx, &metapb.StatusRequest{}); err != nil || r.Cluster != leader.address {
			t.Errorf("%v, %v", r, err)
		}
	}
}

// All servers may move while a daemon runs: an administrator then announces the new addresses.
func TestServersThatHaveAllMovedAreFound(t *testing.T) {
	gone, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	gone.Close()
	next := serve(t, always(nil))
	var asked atomic.Int32
	c, err := newChecked([]string{gone.Addr().String()}, WithResolver(func() ([]string, error) {
		if asked.Add(1) == 1 {
			return nil, errors.New("the list is being written")
		}
		return []string{next.address}, nil
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := c.Status(ctx, &metapb.StatusRequest{}); err != nil || asked.Load() != 2 {
		t.Errorf("%v after %d questions", err, asked.Load())
	}
}
