package action

import (
	"context"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/views"
	"pstorage/meta/client"
	"pstorage/meta/targetpb"
)

// rollbackSteps are the points around the requests that change something.
var rollbackSteps = []string{"before offline", "after offline", "before rollback", "after rollback", "before online", "after online"}

// lunSession has a started target t whose LUN 1 is the volume db, with the snapshot db@s.
type lunSession struct {
	*session
	mu   sync.Mutex
	at   func(step string) (dies bool)
	dead bool // no request of the console arrives any more
}

func newLUNSession(t *testing.T) *lunSession {
	cluster := admintest.Start(t, 1)
	s, root := &lunSession{session: &session{T: t, cluster: cluster, done: map[string]bool{}}}, t.TempDir()
	s.dialogs = newDialogs(t, func(string) admin.Config {
		return admin.Config{Root: root, Dial: func(options ...client.Option) (*admin.Conn, error) {
			return cluster.Dial(append(options, client.WithDialOptions(grpc.WithChainUnaryInterceptor(s.intercept)))...)
		}}
	})
	s.doAll("create?name=db&size=1G&replicas=1", "snapshot?volume=db&name=s")
	s.must(cluster.Admin.Call(t.Context(), func(ctx context.Context, conn *admin.Conn) error {
		_, err := conn.Targets.Sync(ctx, &targetpb.SyncRequest{Host: "h", AnyVolume: true, Features: uint32(targetpb.Current)})
		if err == nil {
			_, err = conn.Targets.CreateTarget(ctx, &targetpb.CreateTargetRequest{Name: "t", Host: "h", Portals: []*targetpb.Portal{{Address: "127.0.0.1"}}})
		}
		if err == nil {
			_, err = conn.Targets.AddLun(ctx, &targetpb.AddLunRequest{Name: "t", Number: 1, Volume: "/db"})
		}
		if err == nil {
			_, err = conn.Targets.StartTarget(ctx, &targetpb.StartTargetRequest{Name: "t"})
		}
		return err
	}))
	return s
}

func (s *lunSession) intercept(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption) error {
	request := map[string]string{"SwitchSnapshot": "rollback", "SetLun": "online"}[path.Base(method)]
	if r, ok := req.(*targetpb.SetLunRequest); ok && r.GetOffline() {
		request = "offline"
	}
	errDead := status.Error(codes.Internal, "the console has died")
	if s.dies("before " + request) {
		return errDead
	}
	err := invoke(ctx, method, req, reply, conn, opts...)
	if s.dies("after " + request) {
		return errDead
	}
	if t, ok := reply.(*targetpb.Target); ok {
		t.Enforced = nil // there is no targetd to confirm the change
	}
	return err
}

func (s *lunSession) dies(step string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dead = s.dead || s.at != nil && s.at(step)
	return s.dead
}

// rollBack runs the dialog in a new console, and calls at with each step.
func (s *lunSession) rollBack(at func(step string) (dies bool)) State {
	s.mu.Lock()
	s.at, s.dead = nil, false
	s.mu.Unlock()
	values := s.open("switch?" + url.Values{"snapshot": {"db@s"}}.Encode()).Values
	s.mu.Lock()
	s.at = at
	s.mu.Unlock()
	dialog, err := s.dialogs.Start(Order{Action: Find("switch"), Values: values, User: "anna"})
	s.must(err)
	return dialog.Await(time.Minute)
}

// setOffline is an administrator's lun-set.
func (s *lunSession) setOffline(offline bool) {
	err := s.cluster.Admin.Call(s.Context(), func(ctx context.Context, conn *admin.Conn) error {
		_, err := conn.Targets.SetLun(ctx, &targetpb.SetLunRequest{Name: "t", Number: 1, Offline: &offline})
		return err
	})
	if err != nil {
		s.Error(err)
	}
}

// lun returns the LUN and the ID of its volume, which each rollback changes.
func (s *lunSession) lun() (views.LUN, uint64) {
	t, err := s.cluster.Admin.Target(s.Context(), "t")
	s.must(err)
	v, err := s.cluster.Admin.Volume(s.Context(), "db")
	s.must(err)
	return t.LUNs[0], v.ID
}

// The tests of meta and meta/services/targets show that a temporary state ends.
func TestAConsoleThatDiesInARollbackLeavesNoLUNOfflineForGood(t *testing.T) {
	s := newLUNSession(t)
	for i, fatal := range rollbackSteps {
		_, before := s.lun()
		s.rollBack(func(step string) bool { return step == fatal })
		offline, rolledBack := i > 0 && fatal != "after online", i >= slices.Index(rollbackSteps, "after rollback")
		if lun, id := s.lun(); lun.Offline != offline || lun.Temporary != offline || (id != before) != rolledBack {
			t.Errorf("%s: %+v, rolled back: %v", fatal, lun, id != before)
		}
		state := s.rollBack(nil) // the user need not wait for the deadline
		if lun, _ := s.lun(); !state.Succeeded() || lun.Offline {
			t.Fatalf("%s, and repeated: %+v, %+v", fatal, lun, state)
		}
	}
}

func TestARollbackKeepsAnAdministratorsLUNOffline(t *testing.T) {
	s := newLUNSession(t)
	for _, when := range rollbackSteps {
		state := s.rollBack(func(step string) bool {
			if step == when {
				s.setOffline(true)
			}
			return false
		})
		if lun, _ := s.lun(); !lun.Offline || lun.Temporary || when != "after online" && strings.Contains(state.Output, "online again") {
			t.Errorf("%s: %+v, %+v", when, lun, state)
		}
		s.setOffline(false)
	}
	s.setOffline(true)
	state := s.rollBack(nil)
	if lun, _ := s.lun(); !state.Succeeded() || !lun.Offline || lun.Temporary {
		t.Errorf("before the dialog: %+v, %+v", lun, state)
	}
}
