package meta

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"

	"pstorage/internal/catalog"
	"pstorage/itest/harness/effort"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/targetpb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
	"pstorage/meta/trust/transport"
)

// invited is a machine that has joined with a token, which is much faster than with a password.
func (c *servers) invited(admin *client.Client, name string, roles trust.Roles) (*client.Client, []byte) {
	c.t.Helper()
	m := &machine{c: c, name: name}
	if err := m.withToken(newToken(c.t, admin, roles)); err != nil {
		c.t.Fatal(err)
	}
	own, _ := m.node.Node.Credentials()
	return m.client(), own.Identity.Node[:]
}

func newToken(t *testing.T, admin *client.Client, roles trust.Roles) join.Token {
	t.Helper()
	list, err := admin.ListNodes(within(t), &metapb.ListNodesRequest{})
	token, _ := join.NewToken(list.GetAuthority())
	hash := join.Hash(token.Secret[:])
	if err == nil {
		_, err = admin.CreateToken(within(t), &metapb.CreateTokenRequest{Id: token.ID[:], Hash: hash[:], Roles: roles.String(), Seconds: 600})
	}
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func errorOf[T any](_ T, err error) error { return err }

func TestAMachineCannotPoseAsAnotherHost(t *testing.T) {
	c := foundWith(t, "secret", 1)
	admin, ctx := c.joined(trust.Admin).client(), within(t)
	a, nodeA := c.invited(admin, "a", trust.Client)
	b, _ := c.invited(admin, "b", trust.Client)
	leases := &metapb.Client{Id: slices.Repeat([]byte{1}, fsm.ClientIDSize), Incarnation: 1}
	sync := func(from *client.Client, id, name, place string) error {
		return errorOf(from.Sync(ctx, &targetpb.SyncRequest{Features: uint32(targetpb.Current), HostId: id, Host: name, Place: place, Leaving: true}))
	}
	wantCode(t, "before a has served, as after an upgrade", sync(b, "id-b", "a", "there"), codes.PermissionDenied)
	wantCode(t, "a under a new name", sync(a, "id-a", "renamed", "here"), codes.OK)
	wantCode(t, "a's leases", errorOf(a.Renew(ctx, &metapb.RenewRequest{Client: leases})), codes.OK)
	heartbeat := func() error {
		stream, err := hapb.NewHAClient(b).Attend(ctx)
		if err != nil {
			return err
		}
		_ = stream.Send(&hapb.FromNode{Number: 1, Hello: &hapb.Hello{Features: uint32(targetpb.Current),
			HostId: "id-a", Name: "b", Place: "there", Client: make([]byte, fsm.ClientIDSize)}})
		return errorOf(stream.Recv())
	}
	for what, err := range map[string]error{
		"its identity":           sync(b, "id-a", "b", "there"),
		"its identity and place": sync(b, "id-a", "renamed", "here"),
		"its name":               sync(b, "id-b", "renamed", "there"),
		"its name alone":         sync(b, "", "renamed", ""),
		"its identity as a name": sync(b, "id-b", "id-a", "there"),
		"attending":              heartbeat(),
		"joining":                errorOf(hapb.NewHAClient(b).Join(ctx, &hapb.JoinRequest{HostId: "id-a", Name: "b"})),
		"its disks":              errorOf(metapb.NewDisksClient(b).ReportDisks(ctx, &metapb.ReportDisksRequest{Host: "a"})),
		"its leases":             errorOf(b.Renew(ctx, &metapb.RenewRequest{Client: leases})),
	} {
		wantCode(t, what, err, codes.PermissionDenied)
	}
	wantCode(t, "b as itself", sync(b, "id-b", "b", "there"), codes.OK)

	wantCode(t, "revoke a", errorOf(admin.RevokeNode(ctx, &metapb.RevokeNodeRequest{Id: nodeA})), codes.OK)
	wantCode(t, "b as the revoked host", sync(b, "id-b", "renamed", "there"), codes.PermissionDenied)
	successor, _ := c.invited(admin, "renamed", trust.Client)
	wantCode(t, "a's successor", sync(successor, "id-new", "renamed", "elsewhere"), codes.OK)
}

func TestAHostNameBelongsToTheMachineThatReportsUnderIt(t *testing.T) {
	c := foundWith(t, "secret", 1)
	admin, ctx := c.joined(trust.Admin).client(), within(t)
	for i, machine := range []string{"a", "b"} {
		from, _ := c.invited(admin, machine, trust.Client)
		stream, err := metapb.NewDaemonsClient(from).Attend(ctx)
		if err == nil {
			err = stream.Send(&metapb.FromDaemon{Hello: &metapb.Daemon{Id: machine, Kind: "targetd", Name: "targetd", Host: "node1", ChecksDeletion: true}})
		}
		if err == nil {
			_, err = stream.Recv() // the first probe: it is listed
		}
		if err != nil {
			t.Fatal(err)
		}
		list, want := c.running[0].leader.Load().Daemons().List().Daemons, []string{"node1", "b"}[i]
		if !slices.ContainsFunc(list, func(d *metapb.Daemon) bool { return d.Id == machine && d.Host == want }) {
			t.Errorf("%s is not listed as %s: %v", machine, want, list)
		}
	}
}

func TestAClientGetsCHAPSecretsOnlyWithApproval(t *testing.T) {
	c := foundWith(t, "secret", 1)
	admin, ctx := c.joined(trust.Admin).client(), within(t)
	guest, _ := c.invited(admin, "guest", trust.Client)
	join := func(by *client.Client, host string) error {
		return errorOf(hapb.NewHAClient(by).Join(ctx, &hapb.JoinRequest{HostId: host, Name: host}))
	}
	if err := errors.Join(
		join(admin, "host"),
		errorOf(admin.CreateAccount(ctx, &targetpb.AccountRequest{User: "u", Secret: []byte("a long CHAP secret")})),
		errorOf(admin.CreateTarget(ctx, &targetpb.CreateTargetRequest{Name: "t", Host: "host", Account: "u", Portals: []*targetpb.Portal{{Address: "127.0.0.1"}}})),
	); err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		by     *client.Client
		warned bool
	}{{guest, true}, {guest, true}, {admin, false}, {guest, false}} {
		wantCode(t, "join", join(step.by, "guest"), codes.OK)
		warned := false
		err := c.running[0].View(func(v *fsm.View) error {
			c.running[0].leader.Load().ha.Conditions(v, func(c health.Condition) { warned = warned || c.Code == catalog.HANodeUnapproved })
			return nil
		})
		if err != nil || warned != step.warned {
			t.Errorf("step %d: unapproved: %v, %v", i, warned, err)
		}
	}
}

func TestAClientIDIsFreeAfterItsMachineFallsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table claimTable
		key, a, b := claimKey{client: uuid.New()}, uuid.New(), uuid.New()
		never := func(uuid.UUID) bool { return false }
		for range 3 {
			table.take(key, a, never)
			time.Sleep(claimTimeout - time.Second)
			if table.take(key, b, never) != a {
				t.Fatal("a has lost an ID that it uses")
			}
		}
		time.Sleep(time.Second)
		if table.take(key, b, never) != b {
			t.Error("a keeps an ID that it does not use")
		}
	})
}

func TestTokensAreRevokedSinglyOrWithTheirIssuer(t *testing.T) {
	c := foundWith(t, "secret", 1)
	admin, ctx := c.joined(trust.Admin).client(), within(t)
	lost, node := c.invited(admin, "lost", trust.Admin)
	kept, revoked, issued := newToken(t, admin, trust.Client), newToken(t, admin, trust.Client), newToken(t, lost, trust.Admin)
	older := &fsmpb.JoinToken{Id: []byte("12345678"), Hash: make([]byte, 32), Roles: "admin", Expires: time.Now().Unix() + 600}
	if _, err := c.running[0].leader.Load().Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_AddToken{AddToken: &fsmpb.AddToken{Token: older}}}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []codes.Code{codes.OK, codes.NotFound} {
		wantCode(t, "revoke a token", errorOf(admin.RevokeToken(ctx, &metapb.RevokeTokenRequest{Id: revoked.ID[:]})), want)
	}
	if reply, err := admin.RevokeNode(ctx, &metapb.RevokeNodeRequest{Id: node}); reply.GetRevokedTokens() != 2 {
		t.Errorf("%v, %v; want its own token and the one without an issuer", reply, err)
	}
	list, err := admin.ListTokens(ctx, &metapb.ListTokensRequest{})
	if len(list.GetTokens()) != 1 || list.Tokens[0].IssuerMachine != "host" {
		t.Errorf("%v, %v", list, err)
	}
	for token, want := range map[join.Token]error{kept: nil, revoked: join.ErrToken, issued: join.ErrToken} {
		if err := c.machine(trust.Client).withToken(token); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
}

// snapshotUnopened takes a snapshot of a volume that no client has ever opened, as a schedule does.
func snapshotUnopened(t *testing.T, s *Server, name string) error {
	var f *fsm.File
	if err := s.View(func(v *fsm.View) (err error) { f, err = v.Entry(fsm.Root, name); return err }); err != nil {
		return err
	}
	take := &fsmpb.TakeSnapshot{File: f.ID, Idle: true, Snapshot: &fsmpb.Snapshot{Id: slices.Repeat([]byte{1}, 16), Layer: f.Node.Layers[0]}}
	return errorOf(s.leader.Load().Propose(within(t),
		&fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{take}}}}))
}

func TestAClientDestroysNeitherSnapshotsNorQuotas(t *testing.T) {
	effort.Slow(t)
	c := foundWith(t, "secret", 1)
	admin, ctx := c.joined(trust.Admin).client(), within(t)
	guest, _ := c.invited(admin, "guest", trust.Client)
	files := metapb.NewFilesClient(guest)
	if err := errors.Join(
		errorOf(admin.Create(ctx, &metapb.CreateRequest{Path: "/db", Size: 1 << 20})),
		snapshotUnopened(t, c.running[0], "db"),
		errorOf(admin.Create(ctx, &metapb.CreateRequest{Path: "/q", Directory: true})),
		errorOf(admin.SetQuota(ctx, &metapb.SetQuotaRequest{Path: "/q", Limit: 1 << 20})),
		errorOf(files.MakeInode(ctx, &metapb.MakeInodeRequest{Folder: fsm.Root, Name: "file"})),
		errorOf(files.MakeInode(ctx, &metapb.MakeInodeRequest{Folder: fsm.Root, Name: "dir", Kind: metapb.InodeKind_FOLDER})),
	); err != nil {
		t.Fatal(err)
	}
	remove := func(by metapb.FilesClient, name string) error {
		return errorOf(by.RemoveName(ctx, &metapb.RemoveNameRequest{Folder: fsm.Root, Name: name, Directory: name == "q"}))
	}
	rename := func(from, to string, how metapb.RenameRequest_How) error {
		return errorOf(files.Rename(ctx, &metapb.RenameRequest{Folder: fsm.Root, Name: from, NewFolder: fsm.Root, NewName: to, How: how}))
	}
	for what, err := range map[string]error{
		"remove the volume":      remove(files, "db"),
		"remove the directory":   remove(files, "q"),
		"replace the directory":  rename("dir", "q", metapb.RenameRequest_REPLACE),
		"exchange the directory": rename("dir", "q", metapb.RenameRequest_EXCHANGE),
		"move the directory":     rename("q", "elsewhere", metapb.RenameRequest_KEEP),
	} {
		wantCode(t, what, err, codes.PermissionDenied)
	}
	if rename("file", "db", metapb.RenameRequest_REPLACE) == nil {
		t.Error("the volume was replaced")
	}
	// The state machine checks again, for a snapshot or quota that arrives after the leader's check.
	late := &fsmpb.RemoveName{Folder: fsm.Root, Name: "q", Directory: true, Restricted: true}
	if _, err := c.running[0].leader.Load().Propose(ctx,
		&fsmpb.Command{Command: &fsmpb.Command_RemoveName{RemoveName: late}}); !errors.Is(err, fsm.ErrRestricted) {
		t.Errorf("the state machine: %v", err)
	}
	wantCode(t, "an ordinary file", remove(files, "file"), codes.OK)
	wantCode(t, "an administrator", remove(metapb.NewFilesClient(admin), "db"), codes.OK)
	for _, want := range []string{"File file was deleted; requested from guest", "Volume db was deleted, with its snapshots; requested from host"} {
		await(t, "the event "+want, func() bool {
			list, _ := metapb.NewEventsClient(admin).ListEvents(ctx, &metapb.ListEventsRequest{Limit: 100})
			return slices.ContainsFunc(list.GetEvents(), func(e *metapb.Event) bool { return strings.Contains(e.Message, want) })
		})
	}
}

func TestTheFounderOfAClosedClusterNeedNotJoin(t *testing.T) {
	c := &servers{t: t}
	c.place()
	host := c.machine(trust.Everything)
	save := func(own *trust.Credentials) error {
		host.node = &transport.Endpoint{Node: &trust.Node{Credentials: func() (*trust.Credentials, error) { return own, nil }}, Log: slog.New(slog.DiscardHandler)}
		return nil
	}
	if err := Create(c.dirs[0], CreateOptions{Cluster: "pcs1", Address: c.address[0], Closed: true, Founder: &Founder{"first", save}}); err != nil {
		t.Fatal(err)
	}
	c.start(0)
	defer c.stop(0)
	admin := host.client()
	wantCode(t, "create a volume", errorOf(admin.Create(within(t), &metapb.CreateRequest{Path: "/v", Size: 1 << 20})), codes.OK)
	await(t, "the founder is listed", func() bool {
		list, _ := admin.ListNodes(within(t), &metapb.ListNodesRequest{})
		return len(list.GetNodes()) == 1 && list.Nodes[0].Machine == "first"
	})
	if _, err := host.renewed(); err != nil {
		t.Error(err)
	}
}
