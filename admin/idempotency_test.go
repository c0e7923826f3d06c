package admin_test

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"testing"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/itest/harness/effort"
)

// creation is what a request with an idempotency key does.
type creation func(context.Context, *admin.Client) (any, error)

// errCrash ends an attempt after its changes, before its response is stored.
var errCrash = errors.New("the server has crashed")

// attempt runs a creation under a key, and returns its response.
func (create creation) attempt(ctx context.Context, c *admin.Client, key string, crash bool) (string, error) {
	var own []byte
	response, _, err := c.Idempotent(ctx, key, []byte("request"), func(ctx context.Context) ([]byte, error) {
		result, err := create(ctx, c)
		if own = ok(json.Marshal(result)); err == nil && crash {
			err = errCrash
		}
		return own, err
	})
	if errors.Is(err, errCrash) {
		return string(own), nil
	}
	return string(response), err
}

var creations = []struct {
	name   string
	create creation
}{
	{"directory", func(ctx context.Context, c *admin.Client) (any, error) {
		if _, err := c.CreateDirectory(ctx, "team", nil); err != nil {
			return nil, err
		}
		return c.SetQuota(ctx, "team", 1<<30)
	}},
	{"volume", func(ctx context.Context, c *admin.Client) (any, error) {
		return c.CreateVolume(ctx, "team/v", smallVolume)
	}},
	{"group", func(ctx context.Context, c *admin.Client) (any, error) {
		return c.TakeSnapshots(ctx, []string{"demo", "team/v"}, admin.SnapshotOptions{Name: "s"})
	}},
	{"unnamed snapshot", func(ctx context.Context, c *admin.Client) (any, error) {
		return c.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{})
	}},
	{"clone", func(ctx context.Context, c *admin.Client) (any, error) {
		return c.Clone(ctx, "demo@s", []string{"clone"}, nil)
	}},
	{"copy", func(ctx context.Context, c *admin.Client) (any, error) {
		return c.Clone(ctx, "team/v", []string{"copy"}, nil)
	}},
	{"task", func(ctx context.Context, c *admin.Client) (any, error) { return c.StartFlatten(ctx, "demo") }},
	{"export", func(ctx context.Context, c *admin.Client) (any, error) {
		return c.ExportNBD(ctx, "demo", admin.NBDExportOptions{})
	}},
	{"target", func(ctx context.Context, c *admin.Client) (any, error) {
		target, err := c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"192.0.2.1"}})
		return target.IQN, err
	}},
}

func wantCreatedOnce(t *testing.T, c *admin.Client) {
	t.Helper()
	if snapshots, tasks := ok(c.AllSnapshots(t.Context())), ok(c.Tasks(t.Context())); len(snapshots) != 3 || len(tasks) != 1 {
		t.Errorf("snapshots %+v, tasks %+v", snapshots, tasks)
	}
}

func TestACreationIsRepeatedOnAnotherHostAfterACrash(t *testing.T) {
	effort.Slow(t)
	cluster, c := withVolume(t, 0)
	ctx, other := t.Context(), cluster.NewClient(nil)
	var first []string
	for _, x := range creations {
		first = append(first, ok(x.create.attempt(ctx, c, x.name, true)))
	}
	check(cluster.RestartMeta(ctx))
	check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, "clone"))))
	for range 2 { // from the steps, and then from the response
		for i, x := range creations {
			if got, err := x.create.attempt(ctx, other, x.name, false); got != first[i] || err != nil {
				t.Errorf("%s: %v\n%s, at first\n%s", x.name, err, got, first[i])
			}
		}
	}
	wantCreatedOnce(t, c)
	wantError(t, errorOnly(c.Volume(ctx, "clone")), admin.NotFound, "clone")
}

func TestConcurrentAttemptsGetTheSameResponse(t *testing.T) {
	cluster, c := withVolume(t, 0)
	clients := []*admin.Client{c, c, cluster.NewClient(nil), cluster.NewClient(nil)}
	for _, x := range creations {
		responses, errs := make([]string, len(clients)), make([]error, len(clients))
		var attempts sync.WaitGroup
		for i, c := range clients {
			attempts.Go(func() { responses[i], errs[i] = x.create.attempt(t.Context(), c, x.name, false) })
		}
		attempts.Wait()
		for i, response := range responses {
			if response != responses[0] || errs[i] != nil {
				t.Errorf("%s: %v\n%s, and\n%s", x.name, errs[i], response, responses[0])
			}
		}
	}
	wantCreatedOnce(t, c)
}

// timingOut is a context whose cancellation counts as a timeout.
type timingOut struct{ context.Context }

func (c timingOut) Err() error {
	if c.Context.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}

func TestAnOvertakenAttemptThatTimesOutCanBeRetried(t *testing.T) {
	cluster, c := withVolume(t, 0)
	create := creation(func(ctx context.Context, c *admin.Client) (any, error) {
		return c.CreateVolume(ctx, "v", smallVolume)
	})
	ctx, timeOut := context.WithCancel(t.Context())
	defer timeOut()
	var first string
	overtaken := creation(func(ctx context.Context, c *admin.Client) (any, error) {
		first = ok(create.attempt(t.Context(), cluster.NewClient(nil), "k", false))
		defer timeOut()
		v, err := create(ctx, c)
		wantError(t, err, admin.Refused, "no longer in progress")
		return v, err
	})
	wantError(t, errorOnly(overtaken.attempt(timingOut{ctx}, c, "k", false)), admin.Unavailable, "idempotency key")
	if got := ok(create.attempt(t.Context(), c, "k", false)); got != first {
		t.Errorf("the retry has returned\n%s, and the first attempt\n%s", got, first)
	}
}

func TestAKeyBelongsToOneRequestOfOneToken(t *testing.T) {
	_, c := withVolume(t, 0)
	ctx := t.Context()
	create := func(ctx context.Context, key, name string) (replayed bool, err error) {
		_, replayed, err = c.Idempotent(ctx, key, []byte(name), func(ctx context.Context) ([]byte, error) {
			return nil, errorOnly(c.CreateVolume(ctx, name, smallVolume))
		})
		return replayed, err
	}
	wantError(t, errorOnly(create(ctx, "", "v")), admin.Invalid, "1 to 255 bytes")
	wantError(t, errorOnly(create(ctx, "k", "d/v")), admin.NotFound, "does not exist")
	wantError(t, errorOnly(create(ctx, "k", "w")), admin.KeyReused, "different request")
	ok(c.CreateDirectory(ctx, "d", nil))
	if ok(create(ctx, "k", "d/v")) || !ok(create(ctx, "k", "d/v")) {
		t.Error("only the second success is a replay")
	}
	wantError(t, errorOnly(create(ctx, "other", "d/v")), admin.Exists, "already exists")
	ok(create(admin.WithToken(ctx, views.APIToken{ID: "01", Name: "ci"}), "k", "w"))
}

func TestARepeatedRollbackKeepsLaterWrites(t *testing.T) {
	_, c := withVolume(t, 1)
	takeSnapshot(t, c, "demo", "s")
	rollBack := creation(func(ctx context.Context, c *admin.Client) (any, error) {
		return c.Rollback(ctx, ok(c.PlanRollback(ctx, "demo@s")))
	})
	ok(rollBack.attempt(t.Context(), c, "k", true))
	writeBlock(t, c, "demo", 0, 7)
	ok(rollBack.attempt(t.Context(), c, "k", false))
	wantBlock(t, c, "demo", 0, 7)
}
