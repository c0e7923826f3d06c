package sim

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/meta/client"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

// adminOn returns a client on a machine. If that is a metadata server's, it shares the server's
// fate, as the REST API and the task runner do.
func (s *stage) adminOn(machine string) *admin.Client {
	return admin.New(admin.Config{Root: filepath.Join(s.dir, machine+"-root"), Timeout: 5 * time.Second, DialChunks: s.storeDialer(machine),
		Dial: func(...client.Option) (*admin.Conn, error) {
			conn, err := admin.NewConn(s.metaClient(machine))
			if err == nil {
				conn.Meta = slowOpen{conn.Meta}
			}
			return conn, err
		}})
}

// slowOpen delays the opening of a volume until its lease has been renewed. The renewal brings the
// rate limit, without which a small clone is flattened at once.
type slowOpen struct{ metapb.MetaClient }

const openDelay = 3 * leader.RenewEvery / 2

func (m slowOpen) Settled(ctx context.Context, in *metapb.SettledRequest, opts ...grpc.CallOption) (*metapb.SettledReply, error) {
	time.Sleep(openDelay)
	return m.MetaClient.Settled(ctx, in, opts...)
}

// withAPIs gives a script a client on the machine of each metadata server.
func withAPIs(script func(*lineage, []*admin.Client)) func(*stage) {
	return withLineage(false, func(l *lineage) {
		time.Sleep(voting)
		var apis []*admin.Client
		for _, m := range l.mds {
			c := l.adminOn(m.name)
			defer c.Close()
			apis = append(apis, c)
		}
		script(l, apis)
	})
}

// untilDone sends request n to one server after the other, as an HTTP client would. The first
// attempt is abandoned after a moment, at whatever step it has reached.
func untilDone(apis []*admin.Client, n int, moment time.Duration, create func(context.Context, *admin.Client) (string, error)) (result string, err error) {
	key := fmt.Sprint(n)
	for attempt, timeout := 0, moment; attempt < 20; attempt, timeout = attempt+1, 3*time.Second {
		c := apis[(n+attempt)%len(apis)]
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		var response []byte
		response, _, err = c.Idempotent(ctx, key, nil, func(ctx context.Context) ([]byte, error) {
			result, err := create(ctx, c)
			return []byte(result), err
		})
		if cancel(); admin.CodeOf(err) != admin.Unavailable {
			return string(response), err
		}
	}
	return "", err
}

func createUntilDone(apis []*admin.Client, n int) (uuid string, err error) {
	return untilDone(apis, n, time.Duration(1+n%40)*time.Millisecond, func(ctx context.Context, c *admin.Client) (string, error) {
		v, err := c.CreateVolume(ctx, fmt.Sprint("many/v", n), admin.VolumeOptions{Size: 1 << 20})
		return v.UUID, err
	})
}

// A snapshot is taken even if its caller has left, and then no step records it.
func TestRetriedSnapshotsAndClonesAreCreatedOnce(t *testing.T) {
	const count = 60
	playLineage(t, 1, withAPIs(func(l *lineage, apis []*admin.Client) {
		ctx, c, m := context.Background(), apis[0], l.create()
		for n := range count {
			l.write(m)
			moment := time.Duration(1+n) * 100 * time.Microsecond
			_, err := untilDone(apis, n, moment, func(ctx context.Context, c *admin.Client) (string, error) {
				_, err := c.TakeSnapshots(ctx, []string{m.path}, admin.SnapshotOptions{})
				return "", err
			})
			l.expect(err)
			clone := l.newMember(m.clone())
			_, err = untilDone(apis, count+n, moment, func(ctx context.Context, c *admin.Client) (string, error) {
				_, err := c.Clone(ctx, m.path, []string{clone.path}, nil)
				return "", err
			})
			l.expect(err)
			l.check(clone)
			l.remove(clone, false)
		}
		if all, err := c.ListSnapshots(ctx, m.path); err != nil || len(all) != count {
			l.wrong("%d requests have taken %d snapshots: %v", count, len(all), err)
		}
	}))
}

func TestRetriedCreationsCreateEachVolumeOnce(t *testing.T) {
	const count = 1000
	playLineage(t, 1, withAPIs(func(l *lineage, apis []*admin.Client) {
		ctx, c := context.Background(), apis[0]
		_, err := c.CreateDirectory(ctx, "many", nil)
		l.need(err)
		var next atomic.Int64
		var workers sync.WaitGroup
		uuids, errs := make([]string, count), make([]error, count)
		for range 50 {
			workers.Go(func() {
				for n := int(next.Add(1) - 1); n < count; n = int(next.Add(1) - 1) {
					uuids[n], errs[n] = createUntilDone(apis, n)
				}
			})
		}
		for next.Load() < int64(count/2) {
			time.Sleep(time.Millisecond)
		}
		l.killLeader()
		workers.Wait()
		for n, uuid := range uuids {
			l.expect(errs[n])
			plan, err := c.PlanRemoveVolume(ctx, fmt.Sprint("many/v", n))
			if l.expect(err); plan.Volume.UUID != uuid {
				l.wrong("creation %d has returned %q, but the volume is %+v", n, uuid, plan.Volume)
			}
			l.expect(c.RemoveVolume(ctx, plan))
		}
		l.expect(c.RemoveVolume(ctx, &admin.RemoveVolumePlan{Volume: views.Volume{Name: "many"}})) // it must be empty now
	}))
}

// slowTask is a task that flattens an idle clone, and takes long until finish is called.
type slowTask struct {
	*lineage
	api   *admin.Client
	clone *member
	id    string
}

// withSlowTask runs a script while a runner is flattening. Every metadata server has a runner.
func withSlowTask(script func(slowTask)) func(*stage) {
	return withAPIs(func(l *lineage, apis []*admin.Client) {
		ctx, stop := context.WithCancel(context.Background())
		var runners sync.WaitGroup
		defer runners.Wait()
		defer stop()
		for i, m := range l.mds {
			runners.Go(func() {
				apis[i].RunTasks(ctx, func() bool { server := m.running(); return server != nil && server.Console().HasTasks() })
			})
		}
		template := l.create()
		for _, first := range hotSectors(template.size) {
			l.put(template, first, blockSectors, false)
		}
		s := slowTask{lineage: l, api: apis[0], clone: l.branch(l.snapshot(template))}
		l.copyAt(1 << 10)
		task, err := s.api.StartFlatten(ctx, s.clone.path)
		l.need(err)
		s.id = task.ID
		s.awaitCopying()
		script(s)
	})
}

func (s slowTask) volume() views.Volume {
	v, err := s.api.Volume(context.Background(), s.clone.path)
	s.need(err)
	return v
}

func (s slowTask) awaitCopying() {
	s.until("the clone is open and being flattened", func() bool { v := s.volume(); return v.Flattening && v.Holder != "" })
	time.Sleep(openDelay + time.Second) // a client that is still opening a volume misses a request to close it
	if v := s.volume(); !v.Flattening || v.Chunks == 0 {
		s.need(fmt.Errorf("the clone is not partly copied: %+v", v))
	}
}

// finish lifts the rate limit, and checks the state in which the task ends.
func (s slowTask) finish(want string) {
	s.copyAt(1 << 20)
	var task views.Task
	s.until("the task has finished", func() bool {
		var err error
		task, err = s.api.Task(context.Background(), s.id)
		s.need(err)
		return task.Finished != nil
	})
	if task.State != want || want == views.TaskSucceeded && s.volume().Parent != "" {
		s.wrong("task %+v, want %s", task, want)
	}
}

func TestATaskContinuesUnderTheNextLeader(t *testing.T) {
	playLineage(t, 1, withSlowTask(func(s slowTask) {
		s.killLeader()
		s.awaitCopying()
		s.finish(views.TaskSucceeded)
	}))
}

func TestATaskGivesWayToUsersOfItsVolume(t *testing.T) {
	playLineage(t, 1, withSlowTask(func(s slowTask) {
		s.write(s.clone)
		s.check(s.clone)
		s.shut(s.clone)
		s.awaitCopying()
		s.expect(s.api.RenameVolume(context.Background(), s.clone.path, "renamed"))
		s.clone.path = "/renamed"
		s.awaitCopying()
		s.finish(views.TaskSucceeded)
	}))
	playLineage(t, 1, withSlowTask(func(s slowTask) {
		s.remove(s.clone, false)
		s.finish(views.TaskFailed)
	}))
}

func TestACanceledTaskReleasesItsVolume(t *testing.T) {
	playLineage(t, 1, withSlowTask(func(s slowTask) {
		_, err := s.api.CancelTask(context.Background(), s.id)
		s.expect(err)
		s.until("the clone is closed", func() bool { return s.volume().Holder == "" })
		s.finish(views.TaskCanceled)
		if v := s.volume(); v.Flattening || v.Parent == "" {
			s.wrong("volume %+v", v)
		}
	}))
}

// The old leader has the token in its state, and does not know yet that it was deposed.
func TestNoServerAcceptsARevokedOrExpiredToken(t *testing.T) {
	playLineage(t, 1, withAPIs(func(l *lineage, apis []*admin.Client) {
		ctx, old := context.Background(), 0
		revoked, _, err := apis[0].CreateAPIToken(ctx, "revoked", admin.APITokenOptions{Role: admin.RoleAdmin})
		l.need(err)
		brief, _, err := apis[0].CreateAPIToken(ctx, "brief", admin.APITokenOptions{Role: admin.RoleAdmin, Lifetime: 30 * time.Second})
		l.need(err)
		verify := func(c *admin.Client, secret string, want admin.Code) {
			if _, err := c.VerifyAPIToken(ctx, secret); admin.CodeOf(err) != want {
				l.wrong("verification: %v, want code %q", err, want)
			}
		}
		for i, m := range l.mds {
			verify(apis[i], revoked, "")
			if verify(apis[i], brief, ""); m.running().Leading() {
				old = i
			}
		}
		others := append(l.metaNames()[:old], l.metaNames()[old+1:]...)
		l.part(l.mds[old].name, others, true)
		verify(apis[old], revoked, admin.Unavailable)
		time.Sleep(voting)
		l.until("the token is revoked", func() bool {
			return admin.CodeOf(apis[(old+1)%len(apis)].RevokeAPIToken(ctx, "revoked")) != admin.Unavailable
		})
		verify(apis[old], revoked, admin.Unavailable)
		l.part(l.mds[old].name, others, false)
		time.Sleep(30 * time.Second)
		for _, c := range apis {
			verify(c, revoked, admin.Unauthenticated)
			verify(c, brief, admin.Unauthenticated)
		}
	}))
}
