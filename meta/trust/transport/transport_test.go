package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"

	"pstorage/meta/trust"
	"pstorage/meta/trust/trusttest"
)

var everybody = trust.Access{trust.Control: trust.Everything, trust.Data: trust.Everything, trust.DataCRC: trust.Everything}

func endpoint(node *trust.Node, mode Mode) *Endpoint {
	return &Endpoint{Node: node, Mode: func() Mode { return mode }, CRC: func() bool { return true }, Log: slog.New(slog.DiscardHandler)}
}

// foreignNode is a machine without credentials.
func foreignNode() *trust.Node {
	return &trust.Node{Credentials: func() (*trust.Credentials, error) { return nil, trust.ErrNoCredentials }}
}

// serve listens on loopback and sends back what comes.
func serve(t testing.TB, e *Endpoint, access trust.Access, join func(context.Context, *Conn)) (address string, peers chan trust.Identity) {
	t.Helper()
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := e.Listen(inner, access, join)
	t.Cleanup(func() { l.Close() })
	peers = make(chan trust.Identity, 100)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			select {
			case peers <- c.(*Conn).Peer:
			default: // nobody counts so many
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	return l.Addr().String(), peers
}

func dial(t testing.TB, e *Endpoint, address, protocol string, roles trust.Roles) (*Conn, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	c, err := e.Dial(ctx, "tcp", address, protocol, roles)
	if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, err
}

// echo sends something and waits for it to come back.
func echo(c net.Conn, message string) error {
	if _, err := io.WriteString(c, message); err != nil {
		return err
	}
	got := make([]byte, len(message))
	if _, err := io.ReadFull(c, got); err != nil {
		return err
	}
	if string(got) != message {
		return errors.New("something else came back: " + string(got))
	}
	return nil
}

func TestWhoGetsInWhileAClusterIsClosed(t *testing.T) {
	ours := trusttest.New(t, "pcs1")
	server, member := ours.Join("server", trust.Metadata), ours.Join("member", trust.Client)
	nobody := trust.Identity{}
	known := ours.Identity("member", trust.Client)
	for _, test := range []struct {
		server, client Mode
		node           *trust.Node
		peer           trust.Identity
		refused        bool
	}{
		{Open, Open, foreignNode(), nobody, false},
		{Both, Open, foreignNode(), nobody, false},
		{Both, Both, foreignNode(), nobody, false},
		{Open, Both, member, known, false},
		{Both, Both, member, known, false},
		{Closed, Both, member, known, false},
		{Closed, Closed, member, known, false},
		{Closed, Open, member, nobody, true},
		{Closed, Both, foreignNode(), nobody, true},
	} {
		address, peers := serve(t, endpoint(server, test.server), everybody, nil)
		c, err := dial(t, endpoint(test.node, test.client), address, trust.Data, trust.Metadata)
		if err == nil {
			err = echo(c, "Plain protocols begin with a letter")
		}
		if test.refused {
			if err == nil {
				t.Errorf("server %v, client %v: nobody gets in", test.server, test.client)
			}
			continue
		}
		if err != nil {
			t.Errorf("server %v, client %v: %v", test.server, test.client, err)
			continue
		}
		if peer := <-peers; peer != test.peer {
			t.Errorf("server %v, client %v: the server takes it for %v", test.server, test.client, peer)
		}
	}
}

func TestWithoutCredentialsNobodyConnectsToAClosedCluster(t *testing.T) {
	near, far := net.Pipe()
	defer far.Close()
	if _, err := endpoint(foreignNode(), Closed).Client(context.Background(), near, trust.Control, trust.Metadata); !errors.Is(err, trust.ErrNoCredentials) {
		t.Error(err)
	}
}

func TestWhoIsRefusedIsToldWhy(t *testing.T) {
	ours := trusttest.New(t, "pcs1")
	client := ours.Join("client", trust.Client)
	for what, test := range map[string]struct {
		change func(server *trust.Node)
		access trust.Roles
		want   error
	}{
		"revoked": {func(n *trust.Node) { n.Revoked = func(uuid.UUID) bool { return true } }, trust.Client, trust.ErrRevoked},
		"expired": {func(n *trust.Node) { n.Now = func() time.Time { return time.Now().Add(100 * 24 * time.Hour) } }, trust.Client, trust.ErrExpired},
		"not yet": {func(n *trust.Node) { n.Now = func() time.Time { return time.Now().Add(-30 * time.Hour) } }, trust.Client, trust.ErrClock},
		"role":    {func(*trust.Node) {}, trust.Admin, trust.ErrRole},
	} {
		node := ours.Join("server", trust.Metadata)
		test.change(node)
		address, peers := serve(t, endpoint(node, Closed), trust.Access{trust.Control: test.access}, nil)
		_, err := dial(t, endpoint(client, Closed), address, trust.Control, trust.Metadata)
		wrongClock := node.Now != nil // of this server: another one may accept the client
		if errors.Is(err, ErrRefused) == wrongClock || !errors.Is(err, test.want) {
			t.Fatalf("%s: %v", what, err)
		}
		advice := map[bool]string{false: "run pstorage -c pcs1 auth-node", true: "check the date on both (timedatectl)"}[wrongClock]
		if what != "role" && !strings.HasSuffix(err.Error(), advice) {
			t.Errorf("%s: %v does not say what to do", what, err)
		}
		if len(peers) != 0 {
			t.Errorf("%s: it was accepted", what)
		}
	}
}

func TestAnExpiredAuthorityIsNamedAsTheCause(t *testing.T) {
	address, _ := serve(t, endpoint(foreignNode(), Closed), everybody, nil) // it has no certificate
	for age, expired := range map[time.Duration]bool{0: false, trust.AuthorityTime + 48*time.Hour: true} {
		client := trusttest.New(t, "pcs1").Join("client", trust.Client)
		client.Now = func() time.Time { return time.Now().Add(age) }
		_, err := dial(t, endpoint(client, Closed), address, trust.Control, trust.Metadata)
		if err == nil || errors.Is(err, ErrRefused) != expired || strings.Contains(err.Error(), "authority expired on") != expired {
			t.Errorf("after %v: %v", age, err)
		}
	}
}

func TestAReasonOfALaterReleaseIsARefusal(t *testing.T) {
	if err := refusal(77); !errors.Is(err, ErrRefused) || verdictOf(errors.New("disk full")) != otherReason {
		t.Error(err)
	}
	for i, reason := range reasons {
		if int(verdictOf(reason)) != i {
			t.Errorf("%v is said as %d", reason, verdictOf(reason))
		}
	}
}

// wire keeps all that passes.
type wire struct {
	net.Conn
	mu   sync.Mutex
	seen bytes.Buffer
}

func (w *wire) keep(p []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.seen.Write(p)
}

func (w *wire) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	w.keep(p[:n])
	return n, err
}

func (w *wire) Write(p []byte) (int, error) {
	w.keep(p)
	return w.Conn.Write(p)
}

func TestWhatCanBeSeenOnTheWire(t *testing.T) {
	ours := trusttest.New(t, "secretcluster")
	address, _ := serve(t, endpoint(ours.Join("secretserver", trust.Chunks), Closed), everybody, nil)
	for protocol, clear := range map[string]bool{trust.Data: false, trust.DataCRC: true} {
		raw, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		tapped := &wire{Conn: raw}
		c, err := endpoint(ours.Join("secretclient", trust.Client), Closed).Client(context.Background(), tapped, protocol, trust.Chunks)
		if err != nil {
			t.Fatal(err)
		}
		if err := echo(c, "contents of a block"); err != nil {
			t.Errorf("%s: %v", protocol, err)
		}
		c.Close()
		if seen := bytes.Contains(tapped.seen.Bytes(), []byte("contents")); seen != clear || clear != (c.Socket() != nil) {
			t.Errorf("%s: data can be seen: %v; want %v", protocol, seen, clear)
		}
		if bytes.Contains(tapped.seen.Bytes(), []byte("secret")) {
			t.Errorf("%s: names can be seen", protocol)
		}
	}
}

// After the handshake of DataCRC either side may speak first, also in the same packet.
func TestNothingIsLostWhenTLSIsLeft(t *testing.T) {
	ours := trusttest.New(t, "pcs1")
	server, client := endpoint(ours.Join("server", trust.Chunks), Closed), endpoint(ours.Join("client", trust.Client), Closed)
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := server.Listen(inner, everybody, nil)
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(c, "server first")
			_, _ = io.Copy(c, c)
			c.Close()
		}
	}()
	for range 50 {
		c, err := dial(t, client, l.Addr().String(), trust.DataCRC, trust.Chunks)
		if err != nil {
			t.Fatal(err)
		}
		got := make([]byte, len("server first"))
		if _, err := io.ReadFull(c, got); err != nil || string(got) != "server first" {
			t.Fatalf("%q, %v", got, err)
		}
		if err := echo(c, "client"); err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
}

func TestWhatMayNotBeAnyMoreEnds(t *testing.T) {
	ours := trusttest.New(t, "pcs1")
	bad := ours.Identity("bad", 0).Node
	for what, end := range map[string][]string{
		"a node is revoked":     {"bad " + trust.Data, "bad " + trust.DataCRC},
		"data are encrypted":    {"bad " + trust.DataCRC, "good " + trust.DataCRC},
		"the cluster is closed": {"plain"},
	} {
		var revoked, encrypted, closed atomic.Bool
		node := ours.Join("server", trust.Chunks)
		node.Revoked = func(n uuid.UUID) bool { return revoked.Load() && n == bad }
		server := endpoint(node, Both)
		server.CRC = func() bool { return !encrypted.Load() }
		server.Mode = func() Mode {
			if closed.Load() {
				return Closed
			}
			return Both
		}
		address, _ := serve(t, server, everybody, nil)
		conns := map[string]*Conn{}
		open := func(name, protocol string, e *Endpoint) {
			c, err := dial(t, e, address, protocol, trust.Chunks)
			if err == nil {
				err = echo(c, "hello")
			}
			if err != nil {
				t.Fatal(err)
			}
			conns[name] = c
		}
		for _, name := range []string{"bad", "good"} {
			for _, protocol := range []string{trust.Data, trust.DataCRC} {
				open(name+" "+protocol, protocol, endpoint(ours.Join(name, trust.Client), Closed))
			}
		}
		open("plain", trust.Data, endpoint(foreignNode(), Open))
		if n := server.Recheck(); n != 0 {
			t.Errorf("%s: before, %d have ended", what, n)
		}
		map[string]*atomic.Bool{"a node is revoked": &revoked, "data are encrypted": &encrypted, "the cluster is closed": &closed}[what].Store(true)
		if n := server.Recheck(); n != len(end) {
			t.Errorf("%s: %d have ended, want %d", what, n, len(end))
		}
		for name, c := range conns {
			if err := echo(c, "hello"); (err != nil) != slices.Contains(end, name) {
				t.Errorf("%s: %s: %v", what, name, err)
			}
		}
	}
}

// A client that has not heard yet that data are encrypted by now is not kept out.
func TestTheServerDecidesWhetherDataAreEncrypted(t *testing.T) {
	ours := trusttest.New(t, "pcs1")
	for _, crc := range []bool{true, false} {
		server := endpoint(ours.Join("server", trust.Chunks), Closed)
		server.CRC = func() bool { return crc }
		address, _ := serve(t, server, everybody, nil)
		client := endpoint(ours.Join("client", trust.Client), Closed)
		c, err := dial(t, client, address, client.DataProtocol(), trust.Chunks)
		if err != nil {
			t.Fatal(err)
		}
		if err := echo(c, "hello"); err != nil || c.Protocol != server.DataProtocol() || (c.Socket() != nil) != crc {
			t.Errorf("crc %v: %s is spoken, %v", crc, c.Protocol, err)
		}
	}
}

// A node is revoked while a handshake looks whether it is: the look has the old answer, and whoever
// revokes checks all that is open. One of the two has to end the connection, in whichever look.
func TestNobodySlipsInWhileBeingRevoked(t *testing.T) {
	ours := trusttest.New(t, "pcs1")
	for look := int32(1); look <= 2; look++ {
		node := ours.Join("server", trust.Metadata)
		server := endpoint(node, Closed)
		var looks atomic.Int32
		node.Revoked = func(uuid.UUID) bool {
			if n := looks.Add(1); n != look {
				return n > look
			}
			server.Recheck()
			return false
		}
		address, _ := serve(t, server, everybody, nil)
		c, err := dial(t, endpoint(ours.Join("client", trust.Client), Closed), address, trust.Control, trust.Metadata)
		if err == nil {
			err = echo(c, "hello")
		}
		if err == nil || looks.Load() < 2 {
			t.Errorf("revoked in look %d of %d, it goes on", look, looks.Load())
		}
	}
}
