package action

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/views"
	"pstorage/blockstore"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/eventually"
	"pstorage/meta/client"
	"pstorage/meta/hapb"
	"pstorage/meta/networks"
	"pstorage/meta/targetpb"
)

// step submits a form, as ID?QUERY.
type step struct {
	form   string
	asks   string // a part of its only question
	refuse bool   // the answer is no
	code   admin.Code
	says   string // a part of its output

	meanwhile func() // runs while the question waits
}

var volumeSteps = []step{
	{form: "create?name=bad&size=much", code: admin.Invalid, says: `invalid size "much"`},
	{form: "create?name=bad&size=1G&replicas=0", code: admin.Invalid, says: "invalid replica count"},
	{form: "create?name=db&size=1G", code: admin.Exists, says: "db already exists"},
	{form: "create?name=wide&size=1G&replicas=9", says: "warning: writes will block"},
	{form: "mkdir?name=old&tier=1", says: "created old/"},
	{form: "create?name=+old/a+&size=1G&failure-domain=disk", says: "created old/a, 1GiB"},
	{form: "rename?volume=old/a&name=old/b", says: "renamed old/a to old/b"},
	{form: "place?volume=old/b", code: admin.Invalid, says: "nothing to change"},
	{form: "place?volume=old/b&replicas=2:1&chunk-size=1M", says: "old/b has replicas=2:1 failure-domain=disk chunk-size=64MiB tier=1"},
	{form: "place?volume=old/b&replicas=inherit&failure-domain=inherit", says: "old/b has replicas=3:2 failure-domain=host"},
	{form: "recover-outdated?volume=old/b", says: "no chunks that depend on outdated replicas"},
	{form: "recover-packed?volume=old/b", says: "no packed data to recover"},
	{form: "resize?volume=old/b&size=2G", says: "resized old/b to 2G"},
	{form: "remove?volume=old/b", asks: "Delete volume old/b (2GiB", refuse: true, code: admin.Refused, says: "no changes were made"},
	{form: "remove?volume=old/b", asks: "Delete volume old/b (2GiB", says: "deleted old/b"},
	{form: "remove?volume=old/b", code: admin.NotFound, says: "no such volume"},
}

var snapshotSteps = []step{
	{form: "snapshot?volume=db&name=one&protected=on", says: "created db@one, "},
	{form: "delete-snapshot?snapshot=db@one", asks: "Delete db@one?", code: admin.Refused, says: "protected"},
	{form: "unprotect?snapshot=db@one", says: "unprotected db@one"},
	{form: "schedule?volume=db&daily=7&weekly=4", says: "snapshots of db: daily=7 weekly=4"},
	{form: "schedule?volume=db&daily=-1", code: admin.Invalid, says: "from 0 to 65535"},
	{form: "schedule?volume=db", says: "snapshots of db: none"},
	{form: "resize?volume=db&size=2G"},
	{form: "switch?snapshot=db@one", asks: "shrinks db from 2GiB to 1GiB", says: "rolled back db to db@one"},
	{form: "clone?snapshot=db@one&name=copy&replicas=1", says: "created copy, a clone of db@one"},
	{form: "acknowledge-loss?volume=copy", says: "no lost blocks"},
	{form: "accept-recovery", says: "no recovery is waiting"},
	{form: "flatten?volume=copy", says: "started task 1"},
	{form: "snapshot?volume=copy&name=two"},
	{form: "delete-snapshot?snapshot=copy@two", asks: "Delete copy@two?", says: "deleted copy@two"},
	{form: "clone?snapshot=db@one&name=base&replicas=1"},
	{form: "snapshot?volume=base&name=s"},
	{form: "clone?snapshot=base@s&name=leaf&replicas=1"},
	{form: "delete-snapshot?snapshot=base@s", asks: "Delete base@s?", code: admin.Refused, says: "it has clones"},
	{form: "delete-snapshot?snapshot=base@s&defer=on", asks: "Delete base@s?", says: "deleted base@s"},
	{form: "remove?volume=base", asks: "Delete volume base", code: admin.Refused, says: "it has clones"},
	{form: "remove?volume=base&defer=on", asks: "Delete volume base", says: "deleted base"},
	{form: "remove?volume=leaf", asks: "Delete volume leaf", says: "deleted leaf"},
	{form: "protect?snapshot=db@one", says: "protected db@one"},
	{form: "export?snapshot=db@one&since=none", code: admin.NotFound},
}

var labelSteps = []step{
	{form: "create?name=tagged&size=1G&labels=env", code: admin.Invalid, says: "use KEY=VALUE"},
	{form: "create?name=tagged&size=1G&labels=env%3Dtest+owner%3Danna"},
	{form: "label?volume=tagged&changes=env%3Dprod", says: "tagged has env=prod owner=anna"},
	{form: "label?volume=tagged&changes=env", code: admin.Invalid, says: "KEY- to remove it"},
	{form: "snapshot?volume=tagged&name=one&labels=keep%3Dyes"},
	{form: "label-snapshot?volume=tagged&snapshot=tagged@one&changes=by%3Dbob", says: "tagged@one has by=bob keep=yes"},
	{form: "limit?volume=tagged&max-iops=many", code: admin.Invalid, says: "invalid max-iops"},
	{form: "limit?volume=tagged&max-iops=1000&max-bandwidth=100M", says: "max-iops=1000 max-bandwidth=100MiB"},
	{form: "clone-volume?volume=tagged&name=twin&size=1M", code: admin.Invalid, says: "cannot be smaller"},
	{form: "clone-volume?volume=tagged&name=twin&size=2G&labels=a%3D1", says: "created twin, a clone of tagged"},
	{form: "label?volume=twin&changes=a-", says: "twin has no labels"},
}

var attachmentSteps = []step{
	{form: "attach?volume=db&host=nobody", code: admin.Invalid, says: "is unknown"},
	{form: "attach?volume=db&host={node}&readonly=on", says: "attached db to host"},
	{form: "detach?volume=db&host={node}&force=on", asks: "by force?", refuse: true, code: admin.Refused, says: "no changes were made"},
	{form: "detach?volume=db&host={node}&force=on", asks: "by force?", says: "detached db from host"},
	{form: "forget-host?volume=db&host={node}", says: "detached db from host"},
}

var servingSteps = []step{
	{form: "nbd-export?volume=db&as=disk&address=192.0.2.9", says: "warning: any client that can reach 192.0.2.9"},
	{form: "claims?name=disk", says: "no client has a claim"},
	{form: "clear-claims?name=disk&client=10.0.0.7", code: admin.NotFound},
	{form: "nbd-unblock?export=disk&client=10.0.0.7", code: admin.NotFound},
	{form: "nbd-unexport?export=disk", says: "Volume db has no other exports"},
	{form: "nbd-export?volume=db&to=10.0.0.1,+unix&on=h1&readonly=on", says: "exported db as db"},
	{form: "create-target?name=t", code: admin.Invalid, says: "a target requires an address"},
	{form: "create-target?name=t&address=127.0.0.1&second=127.0.0.2", says: "IQN: iqn.2014-04.com.pstorage:t"},
	{form: "add-lun?target=t&lun=x&size=1G", code: admin.Invalid, says: `lun "x"`},
	{form: "add-lun?target=t&lun=1&size=1G&replicas=9", says: "warning: writes will block"},
	{form: "grow-lun?target=t&lun=1&size=2G"},
	{form: "stop-target?target=t"},
	{form: "start-target?target=t"},
	{form: "move-target?target=t", says: "moved target iqn.2014-04.com.pstorage:t"},
	{form: "stop-target?target=t", code: admin.Refused, says: "initiator iqn.guest is connected from 192.0.2.1:5"},
	{form: "drain?host=nobody", code: admin.NotFound},
	{form: "drain?host={node}", says: "started task drain-"},
	{form: "undrain?host={node}", says: "accepts resources again"},
	{form: "move?resource=r&node=h2", says: "r is on host h2"},
	{form: "retry?resource=r", says: "retrying r"},
}

var iscsiSteps = []step{
	{form: "create-chap?user=esx&password=tiny&again=tiny", code: admin.Invalid, says: "12"},
	{form: "create-chap?user=esx&password=long+enough+1&again=another", code: admin.Invalid, says: "do not match"},
	{form: "create-chap?user=esx&password=long+enough+1&again=long+enough+1", says: "saved CHAP account esx"},
	{form: "create-chap?user=esx&password=long+enough+1&again=long+enough+1", code: admin.Exists},
	{form: "set-chap?user=esx&password=long+enough+2&again=long+enough+2", says: "saved CHAP account esx"},
	{form: "set-chap?user=other&password=long+enough+2&again=long+enough+2", code: admin.NotFound},
	{form: "create-target?name=u&address=127.0.0.3"},
	{form: "edit-target?target=u&addresses=127.0.0.3+127.0.0.4,2&account=esx&initiators=iqn.a+iqn.b", says: "updated target"},
	{form: "delete-chap?user=esx", code: admin.Refused},
	{form: "edit-target?target=u&addresses=127.0.0.3", says: "updated target"},
	{form: "delete-chap?user=esx", says: "deleted CHAP account esx"},
	{form: "add-lun?target=u&lun=1&size=1G"},
	{form: "add-lun?target=u&lun=2&size=1G"},
	{form: "create-group?group=esx&initiators=iqn.a+iqn.b", says: "saved host group esx"},
	{form: "edit-group?group=esx&initiators=iqn.a&revision=1", code: admin.Refused, says: "another user"},
	{form: "edit-group?group=esx&initiators=iqn.a", says: "saved host group esx"},
	{form: "mask-lun?target=u&lun=1&groups=esx:ro", says: "updated LUN 1"},
	{form: "delete-group?group=esx", code: admin.Refused},
	{form: "mask-lun?target=u&lun=1&groups=all", says: "updated LUN 1"},
	{form: "delete-group?group=esx", says: "deleted host group esx"},
	{form: "add-lun?target=u&lun=4&size=1G&groups=esx", code: admin.NotFound},
	{form: "offline-lun?target=u&lun=1", says: "updated LUN 1"},
	{form: "online-lun?target=u&lun=1", says: "updated LUN 1"},
	{form: "unblock-lun?target=u&lun=1&initiators=iqn.a", says: "updated LUN 1"},
	{form: "delete-lun?target=u&lun=1", asks: "LUN 1", refuse: true, code: admin.Refused, says: "no changes were made"},
	{form: "delete-lun?target=u&lun=1", asks: "LUN 1", says: "removed LUN 1"},
	{form: "delete-lun?target=u&lun=1", code: admin.NotFound},
	{form: "add-volume-lun?target=u&lun=3&existing=missing", code: admin.NotFound},
	{form: "add-volume-lun?target=u&lun=3&existing=wide&readonly=on"},
	{form: "delete-lun?target=u&lun=3", asks: "Volume wide is kept", says: "removed LUN 3"},
	{form: "delete-target?target=u", asks: "LUN 2", says: "deleted target"},
	{form: "delete-target?target=u", code: admin.NotFound},
}

var bulkSteps = []step{
	{form: "create?name=b1&size=1G&replicas=1"},
	{form: "create?name=b2&size=1G&replicas=1"},
	{form: "snapshot-volumes?volumes=b2&volumes=b1&volumes=b2&name=s", says: "b1: created b1@s\nb2: created b2@s"},
	{form: "delete-volumes?volumes=b1&volumes=b2", asks: "Delete 2 volumes", refuse: true, code: admin.Refused, says: "no changes were made"},
	{form: "delete-volumes?volumes=absent&volumes=b1&volumes=b2", asks: "Delete 2 volumes", code: admin.Failed,
		says: "b1: deleted\nb2: deleted\nthe operation failed for 1 of 3 volumes"},
}

var settingSteps = []step{
	{form: "set-parameter?parameter=ha.max_moves&value=0", code: admin.Invalid, says: "1000"},
	{form: "set-parameter?parameter=ha.max_moves&value=7", says: "ha.max_moves=7"},
	{form: "set-parameter?parameter=ha.max_moves", says: "ha.max_moves=3"},
}

// serverSteps need empty chunk servers, of which 1028 is down.
var serverSteps = []step{
	{form: "keep?server=1025", says: "canceled the release of chunk server 1025"},
	{form: "release?server=7", code: admin.NotFound},
	{form: "release?server=1026", asks: "dropped immediately", refuse: true, code: admin.Refused, says: "no changes were made"},
	{form: "release?server=1026", asks: "dropped immediately", says: "started task release-1026"},
	{form: "drop?server=1027", says: "chunk server 1027 is releasing"},
	{form: "drop?server=1028", asks: "Drop permanently?", refuse: true, code: admin.Refused, says: "no changes were made"},
	{form: "drop?server=1028", asks: "Drop permanently?", says: "dropped chunk server 1028"},
	{form: "remove-mds?server=1", asks: "remove metadata server 1", code: admin.Refused},
}

// hostSteps need the host of an empty chunk server, and another chunk server.
var hostSteps = []step{
	{form: "start-maintenance?host=nobody", code: admin.NotFound},
	{form: "start-maintenance?host=host1", says: "started the maintenance of host host1"},
	{form: "end-maintenance?host=host1", says: "ended the maintenance of host host1"},
	{form: "remove-host?host=host1", asks: "remove chunk server 1026", refuse: true, code: admin.Refused, says: "no changes were made"},
	{form: "add-host?role=witness", says: "created join token 0a1b"},
	{form: "add-host?role=king", code: admin.Invalid, says: "invalid role"},
	{form: "keep-host?host=nobody", code: admin.NotFound},
	{form: "acknowledge-disk?disk=host1:sdz", code: admin.NotFound, says: "host host1 reports no disk sdz"},
	{form: "acknowledge-disk?disk=host1:sda", says: "acknowledged the warning of disk host1:sda: 95%"},
}

var accountSteps = []step{
	{form: "create-account?name=anna&role=viewer&password=long+enough&again=another", code: admin.Invalid, says: "do not match"},
	{form: "create-account?name=anna&role=viewer&password=long+enough&again=long+enough", says: "anna can sign in as viewer"},
	{form: "set-password?account=anna&password=long+enough&again=another", code: admin.Invalid, says: "do not match"},
	{form: "set-password?account=anna&password=another+one&again=another+one", says: "anna can sign in as viewer"},
	{form: "set-role?account=anna&role=admin", says: "anna can sign in as admin"},
	{form: "delete-account?account=anna", says: "deleted account anna"},
	{form: "delete-account?account=anna", code: admin.NotFound},
}

var automationSteps = []step{
	{form: "create-token?name=ci&role=viewer&expires=soon", code: admin.Invalid, says: "invalid lifetime"},
	{form: "create-token?name=ci&role=provisioner&directory=old&expires=90d", says: "created API token ci with the role provisioner"},
	{form: "set-tenant-limits?directory=old&snapshot_space=1T&volumes=none", says: "set the tenant limits of old"},
	{form: "set-tenant-limits?directory=old&tasks=few", code: admin.Invalid, says: "invalid limit"},
	{form: "revoke-token?token=ci", says: "revoked API token ci"},
	{form: "revoke-token?token=ci", code: admin.NotFound},
	{form: "cancel-task?task=99", code: admin.NotFound, says: "task 99 does not exist"},
}

// servedTargets and movingHA supply the replies that need a target daemon.
type servedTargets struct{ targetpb.TargetsClient }

func (s servedTargets) StartTarget(ctx context.Context, r *targetpb.StartTargetRequest, _ ...grpc.CallOption) (*targetpb.Target, error) {
	t, err := s.TargetsClient.StartTarget(ctx, r)
	return &targetpb.Target{Name: t.GetName(), Status: targetpb.Target_RUNNING}, err
}

// StopTarget reports an initiator for each target that was started.
func (s servedTargets) StopTarget(ctx context.Context, r *targetpb.StopTargetRequest, _ ...grpc.CallOption) (*targetpb.StopTargetReply, error) {
	list, err := s.ListTargets(ctx, &targetpb.ListTargetsRequest{Name: r.Name})
	if err != nil || list.Targets[0].Status == targetpb.Target_STOPPED {
		return s.TargetsClient.StopTarget(ctx, r)
	}
	sessions := []*targetpb.Session{{Initiator: "iqn.guest", Address: "192.0.2.1:5"}}
	return &targetpb.StopTargetReply{Connected: !r.Force, Target: &targetpb.Target{Sessions: sessions}}, nil
}

type movingHA struct{ hapb.HAClient }

func (movingHA) Move(_ context.Context, r *hapb.MoveRequest, _ ...grpc.CallOption) (*hapb.Resource, error) {
	return &hapb.Resource{Name: r.Name, NodeName: r.Node}, nil
}

func (movingHA) CleanupBroken(_ context.Context, r *hapb.CleanupBrokenRequest, _ ...grpc.CallOption) (*hapb.CleanupBrokenReply, error) {
	return &hapb.CleanupBrokenReply{Names: []string{r.Name}}, nil
}

// session is a user of a console.
type session struct {
	*testing.T
	cluster  *admintest.Cluster
	dialogs  *Dialogs
	node     string // replaces {node} in forms
	download bytes.Buffer
	done     map[string]bool // IDs of actions
}

func (s *session) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func newSession(t *testing.T) *session {
	s, root := &session{T: t, cluster: admintest.Start(t, 4), done: map[string]bool{}}, t.TempDir()
	s.dialogs = newDialogs(t, func(user string) admin.Config {
		dial := func(options ...client.Option) (*admin.Conn, error) {
			conn, err := s.cluster.Dial(append(options, client.WithUser(user))...)
			if err == nil {
				conn.Targets, conn.HA = servedTargets{conn.Targets}, movingHA{conn.HA}
			}
			return conn, err
		}
		return admin.Config{Root: root, Dial: dial, Networks: func() (none networks.Texts) { return none }}
	})
	node, err := s.cluster.Admin.JoinHA(t.Context(), admin.JoinHAOptions{})
	s.must(err)
	s.node = node.ID
	s.cluster.ReportWornDisk("host1")
	return s
}

// removeServers leaves one chunk server.
func (s *session) removeServers() {
	s.must(s.cluster.StopServer(s.cluster.ServerOf(1028)))
	eventually.Succeeds(s, time.Minute, func() error {
		plan, err := s.cluster.Admin.PlanRelease(s.Context(), []uint32{1028}, true)
		if err == nil && plan.Servers[0].Active() {
			err = errors.New("it is still active")
		}
		return err
	})
	for _, step := range slices.Concat(hostSteps, serverSteps) {
		s.do(step)
	}
	for _, id := range []uint32{1026, 1027} {
		_ = s.cluster.StopServer(s.cluster.ServerOf(id)) // it may report that it was removed
	}
}

// createData creates the volume db, with one block of data.
func (s *session) createData() {
	s.do(step{form: "create?name=db&size=1G&replicas=1"})
	blocks, err := s.cluster.Admin.BlockClient()
	s.must(err)
	volume, err := blocks.Open(s.Context(), "/db", blockstore.OpenOptions{})
	s.must(err)
	blocktest.Must(s, volume, blocktest.Write(0, bytes.Repeat([]byte{1}, 4096)))
	s.must(blocks.Close())
}

// do submits a form, answers its question, and checks the outcome.
func (s *session) do(step step) State {
	s.Helper()
	id, query, _ := strings.Cut(step.form, "?")
	values, err := url.ParseQuery(strings.ReplaceAll(query, "{node}", s.node))
	s.must(errors.Join(err, Find(id).Check(values)))
	dialog, err := s.dialogs.Start(Order{Action: Find(id), Values: values, User: "anna", Download: &s.download, Site: Site{Invite: invite}})
	s.must(err)
	state := dialog.Await(time.Minute)
	asked := state.Question
	if asked != "" {
		if step.meanwhile != nil {
			step.meanwhile()
		}
		dialog.Answer(state.Asked, !step.refuse)
		state = dialog.Await(time.Minute)
	}
	if state.Running() || state.Code != step.code || !strings.Contains(state.Output, step.says) ||
		!strings.Contains(asked, step.asks) || (asked == "") != (step.asks == "") {
		s.Errorf("%+v\nasks %q, and ends with %+v", step, asked, state)
	}
	if secret := values.Get("password"); secret != "" && strings.Contains(fmt.Sprint(state), secret) {
		s.Errorf("the password is in %+v", state)
	}
	if secret := dialog.TakeSecret(); secret != "" && strings.Contains(fmt.Sprint(state), secret) {
		s.Errorf("the token is in %+v", state)
	}
	if state.Task != "" {
		if task := s.cluster.AwaitTask(state.Task); task.State != views.TaskSucceeded || state.Result() != "/tasks/"+task.ID {
			s.Errorf("%+v ends with %+v", step, task)
		}
	}
	s.done[id] = true
	return state
}

func (s *session) checkReportsAndExport() {
	if got := s.do(step{form: "usage?volume=copy"}).Volumes; len(got) != 1 || got[0].Data != 4096 {
		s.Errorf("usage of a volume: %+v", got)
	}
	if got := s.do(step{form: "growth?volume=db"}).Snapshots; len(got) != 1 || got[0].Name != "one" || got[0].Data != 4096 {
		s.Errorf("usage of snapshots: %+v", got)
	}
	if sent := s.do(step{form: "export?snapshot=db@one"}).Sent; sent <= 4096 || sent != uint64(s.download.Len()) {
		s.Errorf("sent %d of %d bytes", sent, s.download.Len())
	}
}

func (s *session) checkBackups() {
	s.do(step{form: "backup?volume=db", code: admin.NotFound, says: "no backup repository is registered"})
	s.cluster.Register("local", "secret")
	s.do(step{form: "backup?volume=db", says: "started task"})
	s.do(step{form: "restore?backup=db@latest&name=db", code: admin.Exists})
	s.do(step{form: "restore?backup=db@latest&name=again&repository=" + s.TempDir(), code: admin.NotFound})
	s.do(step{form: "restore?backup=db@latest&name=again&repository=local", says: "started task"})
}

func TestEveryActionAgainstACluster(t *testing.T) {
	effort.Slow(t)
	s := newSession(t)
	s.cluster.StartWorker("front")
	s.removeServers()
	s.createData()
	for _, step := range slices.Concat(volumeSteps, snapshotSteps, labelSteps, attachmentSteps, servingSteps, iscsiSteps, bulkSteps, settingSteps,
		trashSteps, accountSteps, automationSteps) {
		s.do(step)
	}
	s.checkReportsAndExport()
	s.checkBackups()
	s.checkJobs()
	for _, a := range catalog {
		if a.Script == nil && !s.done[a.ID] {
			t.Errorf("no step for %s", a.ID)
		}
	}
	ctx, c := t.Context(), s.cluster.Admin
	exports, err := c.NBDExports(ctx)
	if len(exports) != 1 || fmt.Sprint(exports[0].Clients, exports[0].Hosts, exports[0].ReadOnly) != "[10.0.0.1 unix] [h1] true" {
		t.Errorf("exports: %+v, %v", exports, err)
	}
	if target, err := c.Target(ctx, "t"); len(target.Portals) != 2 || len(target.LUNs) != 1 || target.LUNs[0].Size != 2<<30 {
		t.Errorf("target: %+v, %v", target, err)
	}
}
