package trust

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/google/uuid"
)

var noon = time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)

// cluster is what a test has of one.
type cluster struct {
	t           testing.TB
	id          uuid.UUID
	name        string
	authorities []*Authority // the last one signs
}

func newCluster(t testing.TB, name string) *cluster {
	c := &cluster{t: t, id: uuid.NewSHA1(uuid.NameSpaceDNS, []byte(name)), name: name}
	c.addAuthority(noon)
	return c
}

func (c *cluster) addAuthority(now time.Time) {
	c.t.Helper()
	a, err := NewAuthority(c.id, c.name, now)
	if err != nil {
		c.t.Fatal(err)
	}
	c.authorities = append(c.authorities, a)
}

func (c *cluster) identity(machine string, roles Roles) Identity {
	return Identity{Cluster: c.id, Node: uuid.NewSHA1(c.id, []byte(machine)), Roles: roles, Machine: machine, ClusterName: c.name}
}

// join returns the credentials of a machine that joined then.
func (c *cluster) join(machine string, roles Roles, then time.Time) *Credentials {
	c.t.Helper()
	request, err := NewRequest()
	if err != nil {
		c.t.Fatal(err)
	}
	certificate, err := c.authorities[len(c.authorities)-1].Sign(request.Bytes(), c.identity(machine, roles), then)
	if err != nil {
		c.t.Fatal(err)
	}
	var authorities [][]byte
	for _, a := range c.authorities {
		authorities = append(authorities, a.Certificate())
	}
	credentials, err := request.Fulfill(certificate, authorities)
	if err != nil {
		c.t.Fatal(err)
	}
	return credentials
}

// node is a machine that has the credentials, at the time given.
func node(c *Credentials, now time.Time, revoked ...uuid.UUID) *Node {
	return &Node{
		Credentials: func() (*Credentials, error) { return c, nil },
		Revoked: func(node uuid.UUID) bool {
			return slices.Contains(revoked, node)
		},
		Now: func() time.Time { return now },
	}
}

func TestWhoIsBelieved(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	const hour, d = time.Hour, 24 * time.Hour
	ours, others := newCluster(t, "pcs1"), newCluster(t, "pcs2")
	impostor := newCluster(t, "pcs1") // says that it is the same
	self := ours.join("self", Metadata, noon)
	peer := ours.join("peer", Chunks|Client, noon)
	for what, test := range map[string]struct {
		peer    *Credentials
		after   time.Duration
		roles   Roles
		revoked uuid.UUID
		want    error
	}{
		"a node":                          {peer: peer, roles: Chunks},
		"one of many roles":               {peer: peer, roles: Metadata | Client},
		"in its last hour":                {peer: peer, after: NodeTime - hour, roles: Chunks},
		"clock a day behind":              {peer: peer, after: -d, roles: Chunks},
		"clock a day ahead":               {peer: peer, after: d, roles: Chunks},
		"clock two days behind":           {peer: peer, after: -2 * d, roles: Chunks, want: ErrClock},
		"expired":                         {peer: peer, after: NodeTime + hour, roles: Chunks, want: ErrExpired},
		"without the role":                {peer: peer, roles: Metadata | Admin, want: ErrRole},
		"no role is enough":               {peer: peer, want: ErrRole},
		"revoked":                         {peer: peer, roles: Chunks, revoked: peer.Identity.Node, want: ErrRevoked},
		"another was revoked":             {peer: peer, roles: Chunks, revoked: self.Identity.Node},
		"another cluster's":               {peer: others.join("peer", Chunks, noon), roles: Chunks, want: ErrForeign},
		"another authority, same cluster": {peer: impostor.join("peer", Chunks, noon), roles: Chunks, want: ErrForeign},
	} {
		id, err := node(self, noon.Add(test.after), test.revoked).Verify([]*x509.Certificate{test.peer.Certificate}, test.roles)
		if !errors.Is(err, test.want) || (err == nil) != (id == test.peer.Identity) {
			t.Errorf("%s: %v, %v; want %v", what, id, err, test.want)
		}
	}
}

func TestWhatIsNoNodeIsNotBelieved(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 2)
	ours := newCluster(t, "pcs1")
	self := ours.join("self", Metadata, noon)
	judge := node(self, noon)
	if _, err := judge.Verify(nil, Everything); !errors.Is(err, ErrAnonymous) {
		t.Errorf("nobody: %v", err)
	}
	if _, err := judge.Verify(self.Authorities, Everything); !errors.Is(err, ErrForeign) {
		t.Errorf("an authority: %v", err)
	}
	// A node signs a certificate as if it were an authority, and shows its own with it.
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	id := ours.identity("forged", Everything)
	der, err := x509.CreateCertificate(rand.Reader,
		&x509.Certificate{Subject: id.subject(), URIs: []*url.URL{id.uri()}, NotBefore: noon, NotAfter: noon.Add(time.Hour),
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, self.Certificate, key.Public(), self.Key)
	if err != nil {
		t.Fatal(err)
	}
	forged, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := judge.Verify([]*x509.Certificate{forged, self.Certificate}, Everything); !errors.Is(err, ErrForeign) {
		t.Errorf("signed by a node: %v", err)
	}
}

func TestOfARequestOnlyTheKeyCounts(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 3)
	ours := newCluster(t, "pcs1")
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	greedy := ours.identity("greedy", Everything)
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: greedy.subject(), URIs: []*url.URL{greedy.uri()}}, key)
	if err != nil {
		t.Fatal(err)
	}
	granted := ours.identity("modest", Viewer)
	der, err := ours.authorities[0].Sign(request, granted, noon)
	if err != nil {
		t.Fatal(err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	if id, err := IdentityOf(c); err != nil || id != granted {
		t.Errorf("the certificate is for %+v, %v; want %+v", id, err, granted)
	}
	request[len(request)-1] ^= 1
	if _, err := ours.authorities[0].Sign(request, granted, noon); !errors.Is(err, ErrRequest) {
		t.Errorf("a request that its key has not signed: %v", err)
	}
}

func TestOnlyNodesOfItsClusterAreSigned(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 4)
	ours := newCluster(t, "pcs1")
	request, err := NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	good := ours.identity("node", Chunks)
	for what, change := range map[string]func(*Identity){
		"another cluster": func(id *Identity) { id.Cluster = uuid.New() },
		"no node":         func(id *Identity) { id.Node = uuid.Nil },
		"no role":         func(id *Identity) { id.Roles = 0 },
		"a long name":     func(id *Identity) { id.Machine = strings.Repeat("x", maxMachine+1) },
	} {
		id := good
		change(&id)
		if _, err := ours.authorities[0].Sign(request.Bytes(), id, noon); !errors.Is(err, ErrRequest) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := ours.authorities[0].Sign(request.Bytes(), good, noon.Add(AuthorityTime)); !errors.Is(err, ErrAuthority) {
		t.Errorf("by an authority that has expired: %v", err)
	}
}

func TestANodeThatWasOffForAYearCanRenew(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 5)
	ours := newCluster(t, "pcs1")
	self, old := ours.join("self", Metadata, noon), ours.join("old", Chunks, noon)
	chain := []*x509.Certificate{old.Certificate}
	later := noon.AddDate(1, 0, 0)
	if id, err := node(self, later).VerifyExpired(chain); err != nil || id != old.Identity {
		t.Errorf("%v, %v; want %v", id, err, old.Identity)
	}
	if _, err := node(self, later, old.Identity.Node).VerifyExpired(chain); !errors.Is(err, ErrRevoked) {
		t.Errorf("one that was revoked meanwhile: %v", err)
	}
}

// An authority is replaced in three steps, and in each of them all nodes believe each other.
func TestTheAuthorityChangesWithoutAStop(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 6)
	ours := newCluster(t, "pcs1")
	before := ours.join("before", Chunks, noon)
	ours.addAuthority(noon)
	after := ours.join("after", Chunks, noon)
	accepted := *ours
	accepted.authorities = []*Authority{ours.authorities[1], ours.authorities[0]} // both known, the old one signs
	between := accepted.join("between", Chunks, noon)
	for _, pair := range [][2]*Credentials{{before, between}, {between, before}, {between, after}, {after, between}, {after, before}} {
		if _, err := node(pair[0], noon).Verify([]*x509.Certificate{pair[1].Certificate}, Chunks); err != nil {
			t.Errorf("%v does not believe %v", pair[0].Identity, err)
		}
	}
	if _, err := node(before, noon).Verify([]*x509.Certificate{after.Certificate}, Chunks); !errors.Is(err, ErrForeign) {
		t.Errorf("an authority that is not accepted yet: %v", err)
	}
}

func TestNoCertificateOutlivesItsAuthority(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 7)
	ours := newCluster(t, "pcs1")
	late := ours.join("late", Chunks, noon.Add(AuthorityTime-time.Hour))
	if end := ours.authorities[0].certificate.NotAfter; !late.Certificate.NotAfter.Equal(end) {
		t.Errorf("it ends on %v, and the authority on %v", late.Certificate.NotAfter, end)
	}
}

func TestAnAuthorityIsKeptInTwoParts(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 8)
	ours := newCluster(t, "pcs1")
	ours.addAuthority(noon)
	key, err := ours.authorities[0].Key()
	if err != nil {
		t.Fatal(err)
	}
	if a, err := ParseAuthority(ours.authorities[0].Certificate(), key); err != nil || a.cluster != ours.id {
		t.Errorf("its own parts: %v", err)
	}
	if _, err := ParseAuthority(ours.authorities[1].Certificate(), key); !errors.Is(err, ErrAuthority) {
		t.Errorf("the parts of two: %v", err)
	}
	if _, err := ParseAuthority(ours.join("node", Chunks, noon).Certificate.Raw, key); !errors.Is(err, ErrAuthority) {
		t.Errorf("a node's certificate: %v", err)
	}
}

func TestRolesOfALaterReleaseArePassedOver(t *testing.T) {
	id := newCluster(t, "pcs1").identity("node", Chunks|Admin)
	uri := id.uri()
	uri.RawQuery = "zone=7&roles=chunks,archive,admin"
	got, err := IdentityOf(&x509.Certificate{Subject: id.subject(), URIs: []*url.URL{uri}})
	if err != nil || got != id {
		t.Errorf("%+v, %v; want %+v", got, err, id)
	}
	if _, err := IdentityOf(&x509.Certificate{Subject: pkix.Name{}, URIs: []*url.URL{{Scheme: scheme, Host: "pcs1", Path: "/x"}}}); !errors.Is(err, ErrForeign) {
		t.Errorf("names instead of ids: %v", err)
	}
}

func TestRolesAreRead(t *testing.T) {
	if roles, err := ParseRoles("admin, chunks"); err != nil || roles != Admin|Chunks || roles.String() != "chunks,admin" {
		t.Errorf("%v, %v", roles, err)
	}
	for _, bad := range []string{"", "root", "admin,", "Admin"} {
		if roles, err := ParseRoles(bad); err == nil {
			t.Errorf("%q is read as %v", bad, roles)
		}
	}
}

func FuzzSign(f *testing.F) {
	ours := newCluster(f, "pcs1")
	request, err := NewRequest()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(request.Bytes())
	f.Fuzz(func(t *testing.T, request []byte) {
		if _, err := ours.authorities[0].Sign(request, ours.identity("node", Chunks), noon); err != nil && !errors.Is(err, ErrRequest) {
			t.Error(err)
		}
	})
}

func FuzzVerify(f *testing.F) {
	ours := newCluster(f, "pcs1")
	self := ours.join("self", Metadata, noon)
	f.Add(self.Certificate.Raw)
	f.Add(ours.authorities[0].Certificate())
	f.Fuzz(func(t *testing.T, der []byte) {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return
		}
		if id, err := node(self, noon).Verify([]*x509.Certificate{c}, Everything); err == nil && id != self.Identity {
			t.Errorf("%v is believed", id)
		}
	})
}
