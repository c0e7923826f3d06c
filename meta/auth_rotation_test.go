package meta

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"

	"pstorage/internal/catalog"
	"pstorage/itest/harness/effort"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
)

// host is a machine that keeps its credentials in a file, as real ones do.
type host struct {
	c     *servers
	paths discovery.Layout
	file  *trust.File
	last  *client.Client
}

func (c *servers) hostWithFile(name string) *host {
	c.t.Helper()
	own, err := c.joined(trust.Everything).node.Node.Credentials()
	if err != nil {
		c.t.Fatal(err)
	}
	paths := discovery.Paths(c.t.TempDir(), "pcs1")
	h := &host{c: c, paths: paths, file: trust.NewFile(paths, slog.New(slog.DiscardHandler))}
	if err := h.file.Write(own); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(h.off)
	return h
}

func (h *host) off() {
	if h.last != nil {
		_ = h.last.Close()
		h.last = nil
	}
}

// status asks for the cluster's state, as a command does that was just started.
func (h *host) status() *metapb.StatusReply {
	h.c.t.Helper()
	h.off()
	var err error
	if h.last, err = client.New(h.c.addresses(), client.WithNode(h.paths)); err != nil {
		h.c.t.Fatal(err)
	}
	reply, err := h.last.Status(within(h.c.t), &metapb.StatusRequest{})
	if err != nil {
		h.c.t.Fatal(err)
	}
	return reply
}

func (h *host) credentials() *trust.Credentials {
	h.c.t.Helper()
	own, err := h.file.Credentials()
	if err != nil {
		h.c.t.Fatal(err)
	}
	return own
}

// believe fails the test unless two machines accept each other, as a chunk server and its client
// do.
func believe(t *testing.T, a, b *trust.Credentials) {
	t.Helper()
	for _, pair := range [][2]*trust.Credentials{{a, b}, {b, a}} {
		judge := trust.Node{Credentials: func() (*trust.Credentials, error) { return pair[0], nil }}
		if _, err := judge.Verify([]*x509.Certificate{pair[1].Certificate}, trust.Everything); err != nil {
			t.Errorf("generations %d and %d: %v", pair[0].Identity.Generation, pair[1].Identity.Generation, err)
		}
	}
}

// The cluster gets another certificate authority while all go on. A machine that was off meanwhile
// knows only the old one, and comes back.
func TestTheAuthorityIsReplacedWhileAllGoOn(t *testing.T) {
	effort.Slow(t)
	c := &servers{t: t, password: "secret", pace: pace{upWithin: 4 * time.Second, settle: time.Second}}
	c.run(3)
	first, second, away := c.hostWithFile("first"), c.hostWithFile("second"), c.hostWithFile("away")
	old := first.credentials().Authorities[0]
	admin := c.joined(trust.Admin).client()
	token, err := join.NewToken(old.Raw)
	if err != nil {
		t.Fatal(err)
	}
	hash := join.Hash(token.Secret[:])
	_, err = admin.CreateToken(within(t), &metapb.CreateTokenRequest{Id: token.ID[:], Hash: hash[:], Roles: "client", Seconds: 600})
	wantCode(t, "make a token", err, codes.OK)
	first.status() // the rotation waits only for machines that are up, and joining may have taken long
	second.status()
	_, err = admin.RotateAuthority(within(t), &metapb.RotateAuthorityRequest{})
	wantCode(t, "begin", err, codes.OK)
	_, err = admin.RotateAuthority(within(t), &metapb.RotateAuthorityRequest{})
	wantCode(t, "begin again", err, codes.AlreadyExists)
	said := false
	await(t, "only the new authority is accepted", func() bool {
		reply := first.status()
		said = said || slices.ContainsFunc(reply.Conditions, func(c *metapb.Condition) bool {
			return c.Code == "authority-change" && strings.Contains(c.What, "host")
		})
		second.status()
		believe(t, first.credentials(), second.credentials())
		return first.credentials().Identity.Generation == 3 && second.credentials().Identity.Generation == 3
	})
	if now := first.credentials(); !said || len(now.Authorities) != 1 || now.Authorities[0].Equal(old) {
		t.Errorf("authorities %d, the old one first: %v; the status has told of it: %v", len(now.Authorities), now.Authorities[0].Equal(old), said)
	}
	self := trust.Node{Credentials: first.file.Credentials}
	if _, err := self.Verify([]*x509.Certificate{away.credentials().Certificate}, trust.Everything); !errors.Is(err, trust.ErrForeign) {
		t.Errorf("a certificate by the old authority: %v", err)
	}
	_, err = first.last.RotateAuthority(within(t), &metapb.RotateAuthorityRequest{})
	wantCode(t, "rotate again, which would lock out the machine that is off", err, codes.FailedPrecondition)
	away.status()
	await(t, "the machine that was off has followed", func() bool {
		_, err := away.last.Status(within(t), &metapb.StatusRequest{}) // closing the client would cancel its renewal
		return err == nil && away.credentials().Identity.Generation == 3
	})
	believe(t, first.credentials(), away.credentials())
	if err := c.machine(trust.Client).withToken(token); err != nil {
		t.Errorf("with a token from before: %v", err)
	}
	leader := c.leader()
	c.stop(leader)
	c.start(leader)
	first.status()
}

func TestOnlyHostsThatMissedTheLastRotationPreventTheNext(t *testing.T) {
	nodes := []*fsmpb.CertifiedNode{{Machine: "revoked", Generation: 3, Revoked: 1}}
	for generation := range uint64(7) {
		nodes = append(nodes, &fsmpb.CertifiedNode{Machine: fmt.Sprint(generation), Generation: generation})
	}
	for p, want := range map[*fsmpb.Protection]string{{}: "", {Generation: 3}: "0 1", {Generation: 5, Leaving: true}: "", {Generation: 6}: "2 3 4"} {
		if got := strings.Join(signedByFormer(p, nodes), " "); got != want {
			t.Errorf("%v: got %q, want %q", p, got, want)
		}
	}
}

// The administrator has half a year for it.
func TestTheEndOfTheAuthorityIsToldInTime(t *testing.T) {
	for left, want := range map[time.Duration]bool{expiryNotice - time.Hour: true, expiryNotice + time.Hour: false} {
		authority, err := trust.NewAuthority(uuid.New(), "pcs1", time.Now().Add(left-trust.AuthorityTime))
		if err != nil {
			t.Fatal(err)
		}
		p := &protection{}
		p.now.Store(&judgement{Certificate: authority.Certificate()})
		m := &membership{t: &term{Server: &Server{protection: p}}}
		told := false
		m.authorityConditions(nil, func(c health.Condition) {
			told = c.Code == catalog.AuthorityExpires && strings.Contains(c.WithDefaults().Advice, "rotate-ca")
		})
		if told != want {
			t.Errorf("%v before its end: told %v", left, told)
		}
	}
}
