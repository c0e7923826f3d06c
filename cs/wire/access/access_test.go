package access

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/wire"
	"pstorage/cs/wire/wiretest"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
	"pstorage/meta/trust/trusttest"
)

var quiet = slog.New(slog.DiscardHandler)

var anonymous = &trust.Node{Credentials: func() (*trust.Credentials, error) { return nil, trust.ErrNoCredentials }}

// server is a chunk server on loopback.
type server struct {
	*Guard
	address string
	data    *wire.Server
	mark    uint64
}

func serve(t *testing.T, node *trust.Node) *server {
	t.Helper()
	s := &server{Guard: New(node, Rules{}, quiet)}
	s.data = wire.NewServer(wire.ServerConfig{Engine: wiretest.New(), Permit: s.Permit})
	s.data.Admit(true)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.address = l.Addr().String()
	done := make(chan error)
	go func() { done <- s.data.Serve(s.Listen(l)) }()
	t.Cleanup(func() {
		s.data.Close()
		<-done
	})
	return s
}

// tell has a guard learn of a change.
func (s *server) tell(g *Guard, p *metapb.Protection) {
	s.mark++
	p.Mark = s.mark
	g.Follow(p)
}

func dial(t *testing.T, g *Guard, address string, hello wire.Hello) (*Conn, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	hello.Client = [16]byte{1}
	hello.Session = uint64(time.Now().UnixNano())
	c, err := g.Dial(ctx, address, hello)
	if err == nil {
		t.Cleanup(func() { c.Close(nil) })
	}
	return c, err
}

func ended(t *testing.T, c *Conn) {
	t.Helper()
	select {
	case <-c.Closed():
	case <-time.After(20 * time.Second):
		t.Fatal("the connection stays")
	}
}

// Each machine does with a chunk server what its roles allow, and nothing else.
func TestTheRolesSayWhoMayDoWhat(t *testing.T) {
	ours, others := trusttest.New(t, "pcs1"), trusttest.New(t, "pcs2")
	s := serve(t, ours.Join("server", trust.Chunks))
	s.tell(s.Guard, &metapb.Protection{Mode: uint32(transport.Closed)})
	for _, test := range []struct {
		who        string
		node       *trust.Node
		peer, user error // what it is refused with
	}{
		{"client", ours.Join("a", trust.Client), wire.ErrRefused, nil},
		{"admin", ours.Join("b", trust.Admin), wire.ErrRefused, nil},
		{"metadata server", ours.Join("c", trust.Metadata), wire.ErrRefused, nil},
		{"chunk server", ours.Join("d", trust.Chunks), nil, wire.ErrRefused},
		{"viewer", ours.Join("e", trust.Viewer), trust.ErrRole, trust.ErrRole},
		{"machine of another cluster", others.Join("f", trust.Everything), trust.ErrForeign, trust.ErrForeign},
		{"machine that has not joined", anonymous, trust.ErrNoCredentials, trust.ErrNoCredentials},
	} {
		g := New(test.node, Rules{Mode: transport.Closed}, quiet)
		if _, err := dial(t, g, s.address, wire.Hello{}); !errors.Is(err, test.user) {
			t.Errorf("%s, as a client: %v, want %v", test.who, err, test.user)
		}
		if _, err := dial(t, g, s.address, wire.Hello{Peer: true}); !errors.Is(err, test.peer) {
			t.Errorf("%s, as a chunk server: %v, want %v", test.who, err, test.peer)
		}
	}
}

// While a cluster is closed, each connection is replaced once, and only by one that can be had.
func TestConnectionsFollowTheCluster(t *testing.T) {
	ours := trusttest.New(t, "pcs1")
	s := serve(t, ours.Join("server", trust.Chunks))
	g := New(ours.Join("client", trust.Client), Rules{}, quiet)
	speaks := func(protocol string) *Conn {
		t.Helper()
		c, err := dial(t, g, s.address, wire.Hello{})
		if err != nil {
			t.Fatal(err)
		}
		if c.Protocol() != protocol {
			t.Fatalf("%q is spoken, not %q", c.Protocol(), protocol)
		}
		return c
	}
	c := speaks("")
	s.tell(g, &metapb.Protection{Mode: uint32(transport.Both)})
	if speaks(""); c.Outdated() {
		t.Error("a server that does not say that it understands proofs is shown one")
	}
	s.tell(g, &metapb.Protection{Mode: uint32(transport.Both), Secured: []string{s.address}})
	if !c.Outdated() {
		t.Error("a plain connection is not replaced")
	}
	c = speaks(trust.Data)
	s.tell(g, &metapb.Protection{Mode: uint32(transport.Both)})
	if c.Outdated() {
		t.Error("a connection is replaced by a plain one")
	}
	plain, err := dial(t, New(anonymous, Rules{}, quiet), s.address, wire.Hello{Server: 0})
	if err != nil {
		t.Fatal(err)
	}
	if got := Strangers(s.data.Clients()); len(got) != 1 {
		t.Errorf("%v have not proved who they are", got)
	}
	s.tell(s.Guard, &metapb.Protection{Mode: uint32(transport.Closed), Crc: true})
	ended(t, plain)
	s.tell(g, &metapb.Protection{Mode: uint32(transport.Closed), Crc: true})
	c = speaks(trust.DataCRC)
	s.tell(s.Guard, &metapb.Protection{Mode: uint32(transport.Closed)})
	ended(t, c)
	c = speaks(trust.Data) // the client has not been notified yet
	credentials, err := g.endpoint.Node.Credentials()
	if err != nil {
		t.Fatal(err)
	}
	s.tell(s.Guard, &metapb.Protection{Mode: uint32(transport.Closed), Revoked: [][]byte{credentials.Identity.Node[:]}})
	ended(t, c)
	if _, err := dial(t, g, s.address, wire.Hello{}); !errors.Is(err, trust.ErrRevoked) {
		t.Errorf("a revoked machine: %v", err)
	}
}

// When data need not be encrypted any more, connections change once everybody has been notified,
// and one whose server encrypts all the same stays.
func TestEncryptionEndsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(trusttest.New(t, "pcs1").Join("client", trust.Client), Rules{Mode: transport.Closed}, quiet)
		c := &Conn{Conn: &wire.Conn{}, guard: g, protocol: trust.Data, since: time.Now()}
		time.Sleep(time.Minute)
		g.Follow(&metapb.Protection{Mark: 1, Mode: uint32(transport.Closed), Crc: true})
		if c.Outdated() {
			t.Error("the server may not have heard yet")
		}
		time.Sleep(settle + 1)
		if !c.Outdated() {
			t.Error("the connection stays encrypted")
		}
		c.since = time.Now()
		time.Sleep(time.Minute)
		if c.Outdated() {
			t.Error("the connection is replaced again and again")
		}
	})
}
