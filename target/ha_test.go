package target

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	initiator "pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/ports"
	"pstorage/meta/hapb"
	"pstorage/meta/targetpb"
)

// theLeader confirms all messages of a node, and gives it one order at a time.
type theLeader struct {
	hapb.HAClient
	grpc.ClientStream
	down   chan *hapb.ToNode
	report chan *hapb.Report
	ctx    context.Context
}

func (l *theLeader) Attend(ctx context.Context, _ ...grpc.CallOption) (hapb.HA_AttendClient, error) {
	l.ctx = ctx
	return l, nil
}

func (l *theLeader) Send(m *hapb.FromNode) error {
	if l.ctx.Err() != nil {
		return io.EOF
	}
	if m.Report != nil {
		select {
		case <-l.report: // only the newest one matters
		default:
		}
		l.report <- m.Report
	}
	l.down <- &hapb.ToNode{Confirmed: m.Number, HoldMs: 60_000}
	return nil
}

func (l *theLeader) Recv() (*hapb.ToNode, error) {
	select {
	case m := <-l.down:
		return m, nil
	case <-l.ctx.Done():
		return nil, l.ctx.Err()
	}
}

// order orders something, and waits until it is done.
func (l *theLeader) order(t *testing.T, action hapb.Order_Action, name string, part *hapb.Part, want hapb.Serving_State) {
	t.Helper()
	l.down <- &hapb.ToNode{Orders: &hapb.Orders{Joined: true, Orders: []*hapb.Order{{Action: action, WithinMs: 60_000,
		Resource: &hapb.Resource{Name: name, Parts: []*hapb.Part{part}}}}}}
	limit := time.After(time.Minute)
	for {
		select {
		case r := <-l.report:
			if len(r.Serving) == 1 && r.Serving[0].State == want {
				return
			}
		case <-limit:
			t.Fatalf("%s is never %v", name, want)
		}
	}
}

// longLease is a lease that lasts as long as the leader confirms it.
type longLease struct {
	mu    sync.Mutex
	began time.Time
	until time.Duration
}

func (l *longLease) Bind()              {}
func (l *longLease) Unbind()            {}
func (l *longLease) Now() time.Duration { return time.Since(l.began) }
func (l *longLease) Valid() bool        { return l.Now() < l.Until() }
func (l *longLease) Until() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.until
}
func (l *longLease) Confirmed(sent, hold time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.until = max(l.until, sent+hold)
}

// TestATargetIsServedWhenTheLeaderSaysSo: and when it goes on elsewhere, its volumes are closed
// before its initiators hear anything.
func TestATargetIsServedWhenTheLeaderSaysSo(t *testing.T) {
	port, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	const name = "iqn.2014-04.com.pstorage:t"
	portal := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	book := &oneTarget{served: make(chan []*targetpb.Served, 1), changed: make(chan struct{}), target: &targetpb.Target{Name: name, Revision: 1, Enabled: true,
		Portals: []*targetpb.Portal{{Address: portal}}, Luns: []*targetpb.Lun{{Number: 3, Path: "/iscsi/t/3"}}}}
	c := newCluster("/iscsi/t/3")
	volumes := newVolumes(c, c.open)
	leader := &theLeader{down: make(chan *hapb.ToNode, 1000), report: make(chan *hapb.Report, 1)}
	d, err := Start(t.Context(), Config{Catalog: volumes, Registered: &Registered{Registry: book, Host: "h1", LUNs: volumes.LUNs(),
		HA: &HA{Client: leader, Lease: &longLease{began: time.Now()}, Hello: &hapb.Hello{}, Folder: t.TempDir()}}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	part := &hapb.Part{Part: &hapb.Part_Target{Target: name}}
	leader.order(t, hapb.Order_SERVE, "iscsi:"+name, part, hapb.Serving_SERVING)
	s, err := initiator.Login(t.Context(), portal, initiator.Options{Initiator: "iqn.x:host", Target: name})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	leader.order(t, hapb.Order_HAND_OVER, "iscsi:"+name, part, hapb.Serving_STOPPED)
	c.mu.Lock()
	closed := c.devices[0].isClosed()
	c.mu.Unlock()
	if !closed {
		t.Error("the volume is still open")
	}
	if err := s.SetDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if n, err := s.Take(make([]byte, 1)); n > 0 || !closedSilently(err) {
		t.Errorf("the initiator hears %d bytes, %v", n, err)
	}
	if _, err := net.Dial("tcp", portal); err == nil {
		t.Error("the portal is still there")
	}
}

// closedSilently judges the error of a client's read after a hand-over. Closing a connection
// without a packet needs CAP_NET_ADMIN, so other users' clients see its end.
func closedSilently(err error) bool {
	return errors.Is(err, os.ErrDeadlineExceeded) || os.Geteuid() != 0 && errors.Is(err, io.EOF)
}

func TestAListenerWaitsForItsAddress(t *testing.T) {
	for _, address := range []string{"192.0.2.1:0", "[2001:db8::1]:0"} {
		if l, err := listen(t.Context(), address, true, false); err == nil {
			t.Errorf("%s is an address of this host", l.Addr())
		}
		l, err := listen(t.Context(), address, true, true)
		if err != nil {
			t.Errorf("before the host has %s: %v", address, err)
			continue
		}
		l.Close()
	}
}
