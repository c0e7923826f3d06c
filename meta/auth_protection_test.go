package meta

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/damagetest"
	"pstorage/itest/harness/effort"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
	"pstorage/meta/trust/transport"
)

// A revoked node may be forgotten only when all its certificates have expired.
func TestRevokedNodesAreKnownLongerThanTheirCertificates(t *testing.T) {
	if fsm.RevokedFor <= trust.NodeTime {
		t.Errorf("%v, and certificates are valid for %v", fsm.RevokedFor, trust.NodeTime)
	}
}

// machine is one that may join.
type machine struct {
	c     *servers
	name  string // empty: "host"
	roles trust.Roles
	node  *transport.Endpoint
}

func (c *servers) machine(roles trust.Roles) *machine { return &machine{c: c, roles: roles} }

// join lets the machine ask for a certificate in one way or the other.
func (m *machine) join(way func(context.Context, net.Conn, join.Machine) (*trust.Credentials, error)) error {
	got, err := join.Ask(within(m.c.t), m.c.addresses(), func(ctx context.Context, raw net.Conn) (*trust.Credentials, error) {
		return way(ctx, raw, join.Machine{Cluster: "pcs1", Name: cmp.Or(m.name, "host"), Roles: m.roles})
	})
	if err != nil {
		return err
	}
	m.node = &transport.Endpoint{Node: &trust.Node{Credentials: func() (*trust.Credentials, error) { return got, nil }}, Log: slog.New(slog.DiscardHandler)}
	return nil
}

func (m *machine) withPassword(password string) error {
	return m.join(func(ctx context.Context, raw net.Conn, as join.Machine) (*trust.Credentials, error) {
		return join.WithPassword(ctx, raw, as, password)
	})
}

func (m *machine) withToken(token join.Token) error {
	return m.join(func(ctx context.Context, raw net.Conn, as join.Machine) (*trust.Credentials, error) {
		return join.WithToken(ctx, raw, as, token)
	})
}

// renewed is another certificate for the machine.
func (m *machine) renewed() (*trust.Credentials, error) {
	request, err := trust.NewRequest()
	if err != nil {
		return nil, err
	}
	return join.Ask(within(m.c.t), m.c.addresses(), func(ctx context.Context, raw net.Conn) (*trust.Credentials, error) {
		return join.Renew(ctx, m.node, raw, request)
	})
}

func (m *machine) reach() client.Option {
	return client.WithDialOptions(grpc.WithTransportCredentials(m.node.GRPC(trust.Metadata)))
}

func (m *machine) client(options ...grpc.DialOption) *client.Client {
	m.c.t.Helper()
	to, err := client.New(m.c.addresses(), m.reach(), client.WithDialOptions(options...))
	if err != nil {
		m.c.t.Fatal(err)
	}
	m.c.t.Cleanup(func() { _ = to.Close() })
	return to
}

// joined is a machine that has joined with the password.
func (c *servers) joined(roles trust.Roles) *machine {
	c.t.Helper()
	await(c.t, "the cluster has an authority", func() bool { return c.running[c.leader()].protection.proves() > 0 })
	m := c.machine(roles)
	if err := m.withPassword(c.password); err != nil {
		c.t.Fatal(err)
	}
	return m
}

func wantCode(t *testing.T, what string, err error, want codes.Code) {
	t.Helper()
	if status.Code(err) != want {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestMachinesMayWhatTheirRolesSay(t *testing.T) {
	effort.Slow(t)
	c := foundWith(t, "secret", 1)
	hypervisor, admin := c.joined(trust.Client), c.joined(trust.Admin)
	if err := c.machine(trust.Everything).withPassword("Secret"); !errors.Is(err, join.ErrPassword) {
		t.Errorf("with a wrong password: %v", err)
	}
	user, ctx := hypervisor.client(), within(t)
	_, err := user.Status(ctx, &metapb.StatusRequest{})
	wantCode(t, "look", err, codes.OK)
	_, err = user.RemoveServers(ctx, &metapb.RemoveServersRequest{Ids: []uint32{1025}})
	wantCode(t, "remove a chunk server", err, codes.PermissionDenied)
	id := c.running[0].identity
	_, err = user.PresentMds(ctx, &metapb.PresentMdsRequest{Id: 1, ClusterId: id.ClusterID[:]})
	wantCode(t, "get the cluster's key", err, codes.PermissionDenied)
	stream, err := user.Attach(ctx)
	if err == nil {
		_, err = stream.Recv()
	}
	wantCode(t, "be a chunk server", err, codes.PermissionDenied)
	_, err = admin.client().Create(ctx, &metapb.CreateRequest{Path: "/v", Size: 1 << 30})
	wantCode(t, "create a volume", err, codes.OK)
	own, _ := hypervisor.node.Node.Credentials()
	renewed, err := hypervisor.renewed()
	if err != nil || renewed.Identity != own.Identity || renewed.Key.Equal(own.Key) {
		t.Errorf("renewed: %v, %v; want another key for %v", renewed, err, own.Identity)
	}
	_, err = admin.client().RevokeNode(ctx, &metapb.RevokeNodeRequest{Id: own.Identity.Node[:]})
	wantCode(t, "revoke", err, codes.OK)
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err = user.Status(short, &metapb.StatusRequest{}); err == nil || !strings.Contains(err.Error(), trust.ErrRevoked.Error()) {
		t.Errorf("a revoked node: %v", err)
	}
	if _, err := hypervisor.renewed(); !errors.Is(err, trust.ErrRevoked) {
		t.Errorf("a revoked node renews its certificate: %v", err)
	}
}

// A metadata server would go on without its machine's certificate.
func TestAMachineIsNotRevokedWhileAMetadataServerRunsThere(t *testing.T) {
	effort.Slow(t)
	c := foundWith(t, "secret", 3)
	admin, host := c.joined(trust.Admin).client(), c.joined(trust.Everything)
	own, err := host.node.Node.Credentials()
	if err != nil {
		t.Fatal(err)
	}
	c.host.Store(&own.Identity.Node)
	await(t, "it is known where all metadata servers run", func() bool {
		return len(c.running[c.leader()].leader.Load().members.runsOn(own.Identity.Node[:])) == 3
	})
	revoke := &metapb.RevokeNodeRequest{Id: own.Identity.Node[:]}
	if _, err = admin.RevokeNode(within(t), revoke); status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "rm-mds 1 2 3") {
		t.Errorf("revoked: %v", err)
	}
	revoke.Force = true
	_, err = admin.RevokeNode(within(t), revoke)
	wantCode(t, "revoke by force", err, codes.OK)
}

// A machine that was broken into cannot take the place of another one's chunk servers.
func TestAChunkServerBelongsToItsMachine(t *testing.T) {
	effort.Slow(t)
	c := foundWith(t, "secret", 1)
	ctx := within(t)
	first, second, admin := c.joined(trust.Chunks), c.joined(trust.Chunks), c.joined(trust.Everything)
	made, err := first.client().CreateServer(ctx, &metapb.CreateServerRequest{Address: "127.0.0.1:1", Host: "h"})
	if err != nil {
		t.Fatal(err)
	}
	starting := func(m *machine) error {
		id := c.running[0].identity.ClusterID
		_, err := m.client().Starting(ctx, &metapb.StartingRequest{Id: made.Id, ClusterId: id[:]})
		return err
	}
	wantCode(t, "its own", starting(first), codes.OK)
	wantCode(t, "another's", starting(second), codes.PermissionDenied)
	stream, err := second.client().Attach(ctx)
	if err == nil {
		err = stream.Send(&metapb.FromServer{Message: &metapb.FromServer_Register{Register: &metapb.Register{Id: made.Id, TriesClearing: true}}})
	}
	if err == nil {
		_, err = stream.Recv()
	}
	wantCode(t, "attach as another's", err, codes.PermissionDenied)
	wantCode(t, "moved by an administrator", starting(admin), codes.OK)
	wantCode(t, "its own no more", starting(first), codes.PermissionDenied)
}

func TestATokenAdmitsOneMachine(t *testing.T) {
	c := foundWith(t, "secret", 1)
	admin, ctx := c.joined(trust.Admin).client(), within(t)
	list, err := admin.ListNodes(ctx, &metapb.ListNodesRequest{})
	if err != nil || len(list.Nodes) != 1 {
		t.Fatal(list, err)
	}
	token, err := join.NewToken(list.Authority)
	if err != nil {
		t.Fatal(err)
	}
	hash := join.Hash(token.Secret[:])
	if _, err := admin.CreateToken(ctx, &metapb.CreateTokenRequest{Id: token.ID[:], Hash: hash[:], Roles: "client", Seconds: 60}); err != nil {
		t.Fatal(err)
	}
	m := c.machine(trust.Everything)
	if err := m.withToken(token); err != nil {
		t.Fatal(err)
	}
	if own, _ := m.node.Node.Credentials(); own.Identity.Roles != trust.Client {
		t.Errorf("by a token for clients, a machine got the roles %v", own.Identity.Roles)
	}
	if err := c.machine(trust.Client).withToken(token); !errors.Is(err, join.ErrToken) {
		t.Errorf("a token that was used: %v", err)
	}
}

// Metadata servers go on together while their cluster is closed, and afterwards, also after a
// restart. Others are refused from then on.
func TestAClusterIsClosedWhileItRuns(t *testing.T) {
	effort.Slow(t)
	c := foundWith(t, "secret", 3)
	host, ctx := c.joined(trust.Everything), within(t)
	plain := c.client()
	_, err := plain.SetProtection(ctx, &metapb.SetProtectionRequest{Mode: fsm.ModeClosed})
	wantCode(t, "closed by a machine that has not joined", err, codes.FailedPrecondition)
	var certificate atomic.Pointer[trust.Credentials]
	guest := &machine{c: c, node: &transport.Endpoint{Mode: func() transport.Mode { return transport.Both },
		Log: slog.New(slog.DiscardHandler), Node: &trust.Node{Credentials: func() (*trust.Credentials, error) {
			if got := certificate.Load(); got != nil {
				return got, nil
			}
			return nil, trust.ErrNoCredentials
		}}}}
	volumes := guest.client()
	user, leave := context.WithCancel(ctx)
	defer leave()
	go func() { // it comes back when its connection is ended
		for user.Err() == nil {
			orders, err := volumes.Orders(user, &metapb.OrdersRequest{Client: &metapb.Client{Id: make([]byte, fsm.ClientIDSize), Incarnation: 1}})
			for err == nil {
				_, err = orders.Recv()
			}
		}
	}()
	_, err = host.client().SetProtection(ctx, &metapb.SetProtectionRequest{Mode: fsm.ModeClosed})
	if wantCode(t, "closed while others use it", err, codes.FailedPrecondition); !strings.Contains(err.Error(), "127.0.0.1") {
		t.Errorf("it is not said who: %v", err)
	}
	await(t, "the status says who has not joined", func() bool {
		reply, err := host.client().Status(ctx, &metapb.StatusRequest{})
		return err == nil && slices.Equal(reply.Strangers, []string{"127.0.0.1"})
	})
	got, err := c.joined(trust.Client).node.Node.Credentials() // and the user's old connection stays open
	if err != nil {
		t.Fatal(err)
	}
	certificate.Store(got)
	if _, err := host.client().SetProtection(ctx, &metapb.SetProtectionRequest{Mode: fsm.ModeClosed}); err != nil {
		t.Fatal(err)
	}
	for i, s := range c.running {
		await(t, "the server is closed", func() bool { return s.protection.mode() == transport.Closed })
		_, err := dial(t, c.addresses()[i]).Members(ctx, &metapb.MembersRequest{})
		wantCode(t, "a plain request", err, codes.Unauthenticated)
	}
	old := c.leader()
	c.stop(old)
	if _, err := host.client().Create(ctx, &metapb.CreateRequest{Path: "/after", Size: 1 << 30}); err != nil {
		t.Fatal(err)
	}
	if s := c.start(old); s.protection.mode() != transport.Closed {
		t.Error("after a restart, plain connections are taken for a moment")
	}
	c.has(old, "/after")
	i := c.place()
	o := JoinOptions{Cluster: "pcs1", Address: c.address[i], MDS: c.addresses(), Reach: []client.Option{host.reach()}}
	if _, err := Join(ctx, c.dirs[i], o); err != nil {
		t.Fatal(err)
	}
	c.start(i)
	c.awaitVoters(4)
	c.has(i, "/after")
	if _, err := host.client().RemoveMds(ctx, &metapb.RemoveMdsRequest{Id: 4}); err != nil {
		t.Fatal(err)
	}
	<-c.running[i].Failed() // it hears of that
}

func TestANewClusterCanBeClosedFromTheStart(t *testing.T) {
	c := &servers{t: t, password: "secret"}
	c.place()
	if err := Create(c.dirs[0], CreateOptions{Cluster: "pcs1", Password: "secret", Address: c.address[0], Closed: true}); err != nil {
		t.Fatal(err)
	}
	s := c.start(0)
	defer c.stop(0)
	_, err := c.client().Members(within(t), &metapb.MembersRequest{})
	wantCode(t, "a plain request", err, codes.Unauthenticated)
	leads(t, s)
	host := c.joined(trust.Everything)
	reply, err := host.client().ListNodes(within(t), &metapb.ListNodesRequest{})
	if err != nil || reply.Mode != fsm.ModeClosed || len(reply.Nodes) != 1 {
		t.Errorf("%v, %v", reply, err)
	}
}

// An administrator chooses whether data are encrypted. That changes nothing about who is answered.
func TestDataAreEncryptedUnlessAnAdministratorSaysOtherwise(t *testing.T) {
	c := foundWith(t, "secret", 1)
	admin := c.joined(trust.Admin).client()
	for _, crc := range []bool{true, false} {
		if _, err := admin.SetProtection(within(t), &metapb.SetProtectionRequest{Crc: &crc}); err != nil {
			t.Fatal(err)
		}
		reply, err := admin.Status(within(t), &metapb.StatusRequest{})
		if err != nil || reply.Protection.Crc != crc || reply.Protection.Mode != fsm.ModeOpen {
			t.Errorf("crc %v: %v, %v", crc, reply.GetProtection(), err)
		}
		if got := c.running[0].protection.endpoint.DataProtocol(); (got == trust.DataCRC) != crc {
			t.Errorf("crc %v: chunk servers are asked for %s", crc, got)
		}
	}
}

// If a server cannot read who may connect, it does not admit every caller.
func TestADamagedFileDoesNotOpenACluster(t *testing.T) {
	for _, text := range []string{"", "{", `{"mode":2}`, `{"mode":3,"certificate":"AA=="}`, strings.Repeat(" ", maxJudgement+1)} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, protectionFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := loadProtection(dir, &identity{}, &clusterKey{}, slog.New(slog.DiscardHandler)); !errors.Is(err, ErrProtection) {
			t.Errorf("%.30q: %v", text, err)
		}
	}
}

func TestADamagedFileOfProtectionIsRefusedUnlessItsContentIsIntact(t *testing.T) {
	dir := t.TempDir()
	want := &judgement{Applied: 7, Revision: 3, Mode: fsm.ModeClosed, Certificate: make([]byte, 400), Sealed: []byte{2},
		Revoked: []uuid.UUID{uuid.NameSpaceDNS}}
	if err := keepJudgement(dir, want); err != nil {
		t.Fatal(err)
	}
	if got, err := readJudgement(dir); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v, %v", got, err)
	}
	damagetest.Sweep(t, filepath.Join(dir, protectionFile), "auth_protection.go", 500, func(damage string) {
		if got, err := readJudgement(dir); !errors.Is(err, ErrProtection) && !reflect.DeepEqual(got, want) {
			t.Errorf("after %s: %+v, %v", damage, got, err)
		}
	})
}

// A folder that was closed by an earlier version stays so.
func TestTheFormatOfTheFolderStays(t *testing.T) {
	const text = `{
  "applied": 7,
  "revision": 3,
  "mode": 2,
  "crc": true,
  "certificate": "AAE=",
  "sealed": "Ag==",
  "revoked": [
    "6ba7b810-9dad-11d1-80b4-00c04fd430c8"
  ]
}`
	want := &judgement{Applied: 7, Revision: 3, Mode: fsm.ModeClosed, CRC: true, Certificate: []byte{0, 1}, Sealed: []byte{2},
		Revoked: []uuid.UUID{uuid.NameSpaceDNS}}
	have, err := parseJudgement([]byte(text))
	if err != nil || !reflect.DeepEqual(have, want) {
		t.Errorf("%+v, %v", have, err)
	}
	if written, err := want.encode(); err != nil || string(written) != text {
		t.Errorf("%s, %v", written, err)
	}
}

// So does one from the middle of a change of the authority.
func TestTheFormatOfAChangeOfTheAuthorityStays(t *testing.T) {
	const text = `{
  "applied": 7,
  "revision": 3,
  "mode": 2,
  "certificate": "AAE=",
  "sealed": "Ag==",
  "next": {
    "certificate": "Aw==",
    "sealed": "BA=="
  },
  "former": {
    "certificate": "BQ==",
    "sealed": "Bg=="
  },
  "leaving": true,
  "generation": 4
}`
	want := &judgement{Applied: 7, Revision: 3, Mode: fsm.ModeClosed, Certificate: []byte{0, 1}, Sealed: []byte{2},
		Next: &sealedAuthority{[]byte{3}, []byte{4}}, Former: &sealedAuthority{[]byte{5}, []byte{6}}, Leaving: true, Generation: 4}
	have, err := parseJudgement([]byte(text))
	if err != nil || !reflect.DeepEqual(have, want) {
		t.Errorf("%+v, %v", have, err)
	}
	if written, err := want.encode(); err != nil || string(written) != text {
		t.Errorf("%s, %v", written, err)
	}
}

func FuzzParseJudgement(f *testing.F) {
	f.Add([]byte(`{"certificate":"","sealed":"","revoked":[],"next":{"certificate":""}}`))
	f.Add([]byte(`{"crc":true,"next":{"certificate":"Ag==","sealed":"Aw=="},"former":{"certificate":"BA==","sealed":"BQ=="},"leaving":true,"generation":4}`))
	f.Add([]byte(`{"applied":7,"revision":3,"mode":2,"certificate":"AA==","sealed":"AQ==","revoked":["6ba7b810-9dad-11d1-80b4-00c04fd430c8"]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		j, err := parseJudgement(data)
		if err != nil {
			return
		}
		text, err := j.encode()
		if err != nil {
			t.Fatal(err)
		}
		again, err := parseJudgement(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		// An empty list is omitted, and read back as an absent one.
		j.Certificate, j.Sealed, j.Revoked = nilIfEmpty(j.Certificate), nilIfEmpty(j.Sealed), nilIfEmpty(j.Revoked)
		if !reflect.DeepEqual(j, again) {
			t.Errorf("%+v was written as %s, and read as %+v", j, text, again)
		}
	})
}

func nilIfEmpty[T any](list []T) []T {
	if len(list) == 0 {
		return nil
	}
	return list
}
