package join

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
	"pstorage/meta/trust/trusttest"
)

// house is a cluster that lets machines join: what a metadata server will be.
type house struct {
	*trusttest.Cluster
	t      testing.TB
	secret Secret

	mu       sync.Mutex
	tokens   map[string][sha256.Size]byte
	admitted []Applicant
}

func newHouse(t testing.TB, name, password string) *house {
	t.Helper()
	h := &house{Cluster: trusttest.New(t, name), t: t, secret: Secret{Salt: []byte("salt"), Rounds: minRounds}, tokens: map[string][sha256.Size]byte{}}
	var err error
	if h.secret.Hash, err = pbkdf2.Key(sha256.New, password, h.secret.Salt, minRounds, hashSize); err != nil {
		t.Fatal(err)
	}
	return h
}

func (h *house) Password(_ context.Context, cluster string) (Secret, error) {
	if cluster != h.Name {
		return Secret{}, ErrCluster
	}
	return h.secret, nil
}

func (h *house) Admit(_ context.Context, a Applicant) (*Issued, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if a.Token != nil {
		if hash, ok := h.tokens[string(a.Token.ID)]; !ok || hash != Hash(a.Token.Secret) {
			return nil, ErrToken
		}
		delete(h.tokens, string(a.Token.ID))
	}
	id := trust.Identity{Cluster: h.ID, Node: uuid.New(), Machine: a.Machine, ClusterName: h.Name}
	if a.Node != nil {
		id = *a.Node
	} else if roles, err := trust.ParseRoles(a.Roles); err != nil {
		return nil, err
	} else {
		id.Roles = roles
	}
	certificate, err := h.Authority.Sign(a.Request, id, time.Now())
	if err != nil {
		return nil, err
	}
	h.admitted = append(h.admitted, a)
	return &Issued{certificate, [][]byte{h.Authority.Certificate()}}, nil
}

func (h *house) guests() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.admitted)
}

// open lets machines join over loopback; change alters the server that they meet.
func (h *house) open(change func(*trust.Node)) (address string) { return h.openAs(h, change) }

func (h *house) openAs(cluster Cluster, change func(*trust.Node)) (address string) {
	h.t.Helper()
	node := h.Join("server", trust.Metadata)
	if change != nil {
		change(node)
	}
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		h.t.Fatal(err)
	}
	service := &Service{Cluster: cluster, Node: node, Log: slog.New(slog.DiscardHandler)}
	l := (&transport.Endpoint{Node: node, Log: service.Log}).Listen(inner, nil, service.Serve)
	h.t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

func reach(t testing.TB, address string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

var machine = Machine{Cluster: "pcs1", Name: "node7", Roles: trust.Chunks | trust.Client}

func TestAMachineJoinsWithThePassword(t *testing.T) {
	h := newHouse(t, "pcs1", "correct horse")
	address := h.open(nil)
	c, err := WithPassword(t.Context(), reach(t, address), machine, "correct horse")
	if err != nil {
		t.Fatal(err)
	}
	if id := c.Identity; id.Cluster != h.ID || id.Machine != "node7" || id.Roles != machine.Roles || id.ClusterName != "pcs1" {
		t.Errorf("it is %+v", id)
	}
	for what, test := range map[string]struct {
		machine  Machine
		password string
		want     error
	}{
		"wrong password": {machine, "wrong horse", ErrPassword},
		"other cluster":  {Machine{Cluster: "pcs2", Name: "node7", Roles: trust.Chunks}, "correct horse", ErrCluster},
		"no password":    {machine, "", ErrProtocol},
	} {
		if _, err := WithPassword(t.Context(), reach(t, address), test.machine, test.password); !errors.Is(err, test.want) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if n := h.guests(); n != 1 {
		t.Errorf("%d machines were admitted", n)
	}
}

func TestATokenIsForOneMachineOfOneCluster(t *testing.T) {
	h := newHouse(t, "pcs1", "password")
	address := h.open(nil)
	token, err := NewToken(h.Authority.Certificate())
	if err != nil {
		t.Fatal(err)
	}
	h.tokens[string(token.ID[:])] = Hash(token.Secret[:])
	foreign := token
	foreign.Authority[0] ^= 1
	guessed := token
	guessed.Secret[0] ^= 1
	for _, step := range []struct {
		what  string
		token Token
		want  error
	}{{"of another authority", foreign, ErrServer}, {"guessed", guessed, ErrToken}, {"good", token, nil}, {"used", token, ErrToken}} {
		if _, err := WithToken(t.Context(), reach(t, address), machine, step.token); !errors.Is(err, step.want) {
			t.Errorf("%s: %v, want %v", step.what, err, step.want)
		}
	}
	if n := h.guests(); n != 1 {
		t.Errorf("%d machines were admitted", n)
	}
}

func TestANodeRenewsItsCertificate(t *testing.T) {
	h := newHouse(t, "pcs1", "password")
	node := h.Join("node", trust.Chunks)
	id := h.Identity("node", trust.Chunks)
	year := func(n *trust.Node) { n.Now = func() time.Time { return time.Now().AddDate(1, 0, 0) } }
	for what, test := range map[string]struct {
		server func(*trust.Node)
		node   *trust.Node
		want   error
	}{
		"in time":         {nil, node, nil},
		"a year late":     {year, node, nil},
		"revoked":         {func(n *trust.Node) { n.Revoked = func(n uuid.UUID) bool { return n == id.Node } }, node, trust.ErrRevoked},
		"another cluster": {nil, trusttest.New(t, "pcs2").Join("node", trust.Chunks), trust.ErrForeign},
	} {
		request, err := trust.NewRequest()
		if err != nil {
			t.Fatal(err)
		}
		c, err := Renew(t.Context(), &transport.Endpoint{Node: test.node, Log: slog.New(slog.DiscardHandler)}, reach(t, h.open(test.server)), request)
		if !errors.Is(err, test.want) || err == nil && c.Identity != id {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestSomebodyInTheMiddleLearnsNothing joins two TLS connections, as somebody does who has taken a
// metadata server's address, and passes on every message.
func TestSomebodyInTheMiddleLearnsNothing(t *testing.T) {
	h := newHouse(t, "pcs1", "correct horse")
	address := h.open(nil)
	fake := &transport.Endpoint{Node: trusttest.New(t, "pcs1").Join("server", trust.Metadata), Log: slog.New(slog.DiscardHandler)}
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var received []byte
	l := fake.Listen(inner, nil, func(ctx context.Context, victim *transport.Conn) {
		server, err := transport.Stranger(ctx, reach(t, address), "", func(tls.ConnectionState) error { return nil })
		if err != nil {
			t.Error(err)
			return
		}
		defer server.Close()
		for {
			m, err := receive(victim)
			if err != nil {
				return
			}
			mu.Lock()
			received = append(received, m.kind())
			mu.Unlock()
			if err := send(server, m); err != nil {
				return
			}
			if m, err = receive(server); err != nil {
				return
			}
			if err := send(victim, m); err != nil {
				return
			}
		}
	})
	if _, err := WithPassword(t.Context(), reach(t, l.Addr().String()), machine, "correct horse"); !errors.Is(err, ErrPassword) {
		t.Errorf("the machine says %v", err)
	}
	l.Close()
	if want := []byte{(&Begin{}).kind(), (&Share{}).kind()}; !slices.Equal(received, want) {
		t.Errorf("who sits in the middle heard messages %v, want %v", received, want)
	}
	if n := h.guests(); n != 0 {
		t.Errorf("%d machines were admitted", n)
	}
}

func TestWhatWasSaidOnceIsWorthNothingAgain(t *testing.T) {
	h := newHouse(t, "pcs1", "correct horse")
	limits := &Limits{}
	session := func(channel string) *Session { return &Session{Cluster: h, Limits: limits, Channel: []byte(channel)} }
	request, err := trust.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	client, first := ByPassword(machine, request, "correct horse", []byte("1")), session("1")
	var said []Message
	next, err := client.Next(nil)
	for err == nil && next != nil {
		said = append(said, next)
		next, err = client.Next(first.Answer(t.Context(), next))
	}
	if err != nil || client.Credentials() == nil || h.guests() != 1 {
		t.Fatalf("the first time: %v", err)
	}
	for _, channel := range []string{"1", "2"} {
		again := session(channel)
		var last Message
		for _, m := range said {
			last = again.Answer(t.Context(), m)
		}
		if r, ok := last.(*Refused); !ok || !errors.Is(r, ErrPassword) {
			t.Errorf("on connection %s: %+v", channel, last)
		}
	}
	if r, ok := first.Answer(t.Context(), said[2]).(*Refused); !ok || !errors.Is(r, ErrProtocol) {
		t.Error("a session grants more than one certificate")
	}
	if n := h.guests(); n != 1 {
		t.Errorf("%d machines were admitted", n)
	}
}

func TestAServerCannotMakeThePasswordCheap(t *testing.T) {
	request, err := trust.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	for _, rounds := range []uint32{0, 1, minRounds - 1, maxRounds + 1} {
		if _, err := ByPassword(machine, request, "password", nil).Next(&Salt{[]byte("salt"), rounds}); !errors.Is(err, ErrProtocol) {
			t.Errorf("%d rounds: %v", rounds, err)
		}
	}
}

func TestACertificateOutOfTurnIsNotTaken(t *testing.T) {
	h := newHouse(t, "pcs1", "password")
	request, err := trust.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	issued, err := h.Admit(t.Context(), Applicant{Application: Application{request.Bytes(), "node7", "chunks"}})
	if err != nil {
		t.Fatal(err)
	}
	client := ByPassword(machine, request, "password", nil)
	if _, err := client.Next(issued); !errors.Is(err, ErrProtocol) || client.Credentials() != nil {
		t.Errorf("of a server that has not proved to know the password: %v", err)
	}
}
