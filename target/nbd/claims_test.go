package nbd

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/internal/claim"
)

// serveIdentified starts a server whose export "demo" is the given volume.
func serveIdentified(t *testing.T, dir string, id byte, contents uint64) (*Server, string, *blocktest.Lossy) {
	d := &blocktest.Lossy{Device: block.NewMemory(1 << 20)}
	s := newShelf().add("demo", d, false).add("other", block.NewMemory(1<<20), false)
	s.volumes[0].ID, s.volumes[0].Contents = [16]byte{id}, contents
	server, path := startWith(t, Config{Catalog: s, Bindings: dir})
	return server, path, d
}

// loseConnection has this process connect to volume 1, and shuts the server down.
func loseConnection(t *testing.T, dir string) {
	server, path, _ := serveIdentified(t, dir, 1, 1)
	connect(t, path, "demo", true)
	if err := server.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func TestAProcessNeverReconnectsToOtherData(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "bindings")
	loseConnection(t, dir)
	for _, now := range []struct {
		id       byte
		contents uint64
	}{{2, 1}, {1, 2}} {
		_, path, _ := serveIdentified(t, dir, now.id, now.contents)
		p := dial(t, path)
		p.greet(flagFixedNewstyle | flagNoZeroes)
		p.option(optStructuredReply, nil)
		p.wantReply(optStructuredReply, repAck)
		p.option(optGo, infoFor("demo"))
		p.wantReply(optGo, repErrPolicy)
		connect(t, path, "other", true)
	}
	_, path, _ := serveIdentified(t, dir, 1, 1)
	connect(t, path, "demo", true)
}

func TestOnlyAProcessThatLostItsConnectionResumes(t *testing.T) {
	for _, want := range []int{0, 1} {
		dir := t.TempDir()
		if want > 0 {
			loseConnection(t, dir)
		}
		_, path, d := serveIdentified(t, dir, 1, 1)
		connect(t, path, "demo", true)
		connect(t, path, "demo", true)
		if got := int(d.Resumes.Load()); got != want {
			t.Errorf("%d connections resumed, want %d", got, want)
		}
	}
}

func TestABindingEndsWithItsClient(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "1.0.boot.00"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	loseConnection(t, dir)
	_, path, _ := serveIdentified(t, dir, 1, 1)
	connect(t, path, "demo", true).Close()
	await(t, "no record is left", func() bool {
		left, err := os.ReadDir(dir)
		return err == nil && len(left) == 0
	})
}

// addressStore is a claim.Store that can fail.
type addressStore struct {
	claim.Memory
	failure error
}

func (s *addressStore) Find(ctx context.Context, c claim.Claim) (claim.Claim, error) {
	found, _ := s.Memory.Find(ctx, c)
	return found, s.failure
}

// overTCP lets a client use a server whose export "demo" has the given contents. It returns when
// the server has ended all connections.
func overTCP(t *testing.T, cfg Config, contents uint64, client func(p *peer, s *shelf)) {
	t.Helper()
	s := demo(t)
	s.volumes[0].Contents, s.volumes[1].Contents, cfg.Catalog = contents, contents, s
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := New(cfg)
	serveUntilEnd(t, server, l)
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	p := &peer{t, c}
	p.greet(flagFixedNewstyle | flagNoZeroes)
	client(p, s)
	if err := server.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func stays(p *peer, _ *shelf) {
	p.enter("demo", features{structured: true})
	p.request(header{cmd: cmdFlush}, nil)
	p.read(simpleSize) // transmission has begun
}

func reads(p *peer, s *shelf) {
	p.enter("demo", features{structured: true})
	p.request(header{cmd: cmdDisc}, nil)
	<-s.closed
}

func writes(p *peer, s *shelf) {
	p.enter("demo", features{structured: true})
	p.request(header{cmd: cmdWrite, length: 512}, make([]byte, 512))
	p.request(header{cmd: cmdDisc}, nil)
	<-s.closed
}

// closesAfter ends a client as QEMU does unless it has opened the disk read-only.
func closesAfter(client func(*peer, *shelf)) func(*peer, *shelf) {
	return func(p *peer, s *shelf) {
		client(p, s)
		p.request(header{cmd: cmdFlush}, nil)
		p.request(header{cmd: cmdDisc}, nil)
		<-s.closed
	}
}

func keepsReading(p *peer, _ *shelf) {
	p.enter("demo", features{structured: true})
	p.request(header{cmd: cmdRead, length: 512}, nil)
	p.read(simpleSize)
}

var isReset = resets(stays)

func resets(client func(*peer, *shelf)) func(*peer, *shelf) {
	return func(p *peer, s *shelf) {
		client(p, s)
		if err := errors.Join(p.Conn.(*net.TCPConn).SetLinger(0), p.Close()); err != nil {
			p.t.Fatal(err)
		}
		<-s.closed
	}
}

func isRefused(advice string) func(*peer, *shelf) {
	return func(p *peer, _ *shelf) {
		p.option(optStructuredReply, nil)
		p.wantReply(optStructuredReply, repAck)
		p.option(optSetMetaContext, queriesFor("demo", contextAllocation))
		p.wantReply(optSetMetaContext, repMetaContext)
		p.wantReply(optSetMetaContext, repAck)
		p.option(optGo, infoFor("demo"))
		if text := string(p.wantReply(optGo, repErrPolicy)); !strings.Contains(text, advice) {
			p.t.Errorf("refusal %q lacks %q", text, advice)
		}
	}
}

func TestAProcessIsRecognizedOverLoopbackTCP(t *testing.T) {
	store := &addressStore{failure: errors.New("the process was not recognized")}
	cfg := Config{Bindings: t.TempDir(), AddressBindings: store}
	overTCP(t, cfg, 1, stays)
	overTCP(t, cfg, 2, isRefused("restart the guest"))
	overTCP(t, cfg, 1, reads)
	overTCP(t, cfg, 2, isReset)
	overTCP(t, cfg, 3, isRefused("restart the guest"))
}

func TestAClientOfAFloatingAddressIsKnownByItsHost(t *testing.T) {
	var own []net.Addr
	for _, text := range []string{"10.0.0.100/32", "10.1.0.1/24", "10.0.0.1/24", "10.0.0.2/24", "10.9.0.9/32"} {
		ip, network, _ := net.ParseCIDR(text)
		own = append(own, &net.IPNet{IP: ip, Mask: network.Mask})
	}
	for source, want := range map[string]string{"10.0.0.100": "10.0.0.1", "10.0.0.2": "10.0.0.2", "10.9.0.9": "10.9.0.9"} {
		if got := stableAddress(netip.MustParseAddr(source), own); got.String() != want {
			t.Errorf("%s is known as %s, want %s", source, got, want)
		}
	}
}

func TestALostConnectionBlocksItsAddressFromOtherData(t *testing.T) {
	staysOn := func(export string, f features) func(*peer, *shelf) {
		return func(p *peer, _ *shelf) { p.enter(export, f) }
	}
	type clients = []func(*peer, *shelf)
	for name, c := range map[string]struct {
		before  clients
		blocked bool
	}{
		"closed":                         {clients{reads, writes}, false},
		"lost":                           {clients{stays}, true},
		"reset":                          {clients{isReset}, true},
		"lost, then a backup":            {clients{stays, reads}, true},
		"lost, then qemu-io reads":       {clients{stays, closesAfter(keepsReading)}, true},
		"lost, then an idle guest quits": {clients{stays, closesAfter(stays)}, false},
		"lost, then the guest":           {clients{stays, writes}, false},
		"a reader is cut off":            {clients{keepsReading}, false},
		"a reader is interrupted":        {clients{resets(keepsReading)}, false},
		"does not reconnect":             {clients{staysOn("demo", features{})}, false},
		"its export is read-only":        {clients{staysOn("fixed", features{structured: true})}, false},
	} {
		t.Run(name, func(t *testing.T) {
			store := &addressStore{}
			cfg := Config{AddressBindings: store}
			for _, client := range c.before {
				overTCP(t, cfg, 1, client)
			}
			if c.blocked {
				overTCP(t, cfg, 2, isRefused("nbd unblock"))
				overTCP(t, cfg, 1, writes)
			}
			if overTCP(t, cfg, 2, reads); store.Len() > 0 {
				t.Errorf("%d claims are left", store.Len())
			}
		})
	}
}

func TestAClientIsRefusedWhileItsBindingIsUnknown(t *testing.T) {
	overTCP(t, Config{AddressBindings: &addressStore{failure: errors.New("no quorum")}}, 1, isRefused("no quorum"))
}

// slowStore stores a claim when it is told to.
type slowStore struct {
	claim.Memory
	asked, may chan struct{}
}

func (s *slowStore) Add(ctx context.Context, c claim.Claim) (string, error) {
	s.asked <- struct{}{}
	<-s.may
	return s.Memory.Add(ctx, c)
}

func TestOnlyTheFirstWriteWaitsForTheClaim(t *testing.T) {
	store := &slowStore{asked: make(chan struct{}, 2), may: make(chan struct{})}
	overTCP(t, Config{AddressBindings: store}, 1, func(p *peer, _ *shelf) {
		p.enter("demo", features{structured: true})
		for range 2 {
			p.request(header{cmd: cmdWrite, length: 512}, make([]byte, 512))
		}
		<-store.asked
		go close(store.may)
		if p.read(simpleSize); store.Len() != 1 {
			t.Error("a write was acknowledged without a claim")
		}
		if p.read(simpleSize); len(store.asked) > 0 {
			t.Error("the claim was stored twice")
		}
	})
}
