//go:build e2e

package e2e

import (
	"errors"
	"testing"
	"time"

	"pstorage/itest/harness/failover"
	"pstorage/itest/harness/hosts"
)

// TestATargetGoesOnWhenItsHostDies: an initiator writes and reads all the time, while its target is
// moved by plan, and while its host loses its power.
func TestATargetGoesOnWhenItsHostDies(t *testing.T) {
	t.Parallel()
	ctx := newContext(t)
	lab := newFailoverLab(t)
	user, err := lab.StartUser()
	if err != nil {
		t.Fatal(err)
	}
	server, err := lab.Served(ctx)
	if err != nil {
		t.Fatal(err)
	}
	next := lab.After(server)
	for _, event := range []struct {
		name string
		do   func() error
	}{
		{"a planned move", func() error { return lab.Move(ctx, next) }},
		{"its host has died", next.PowerOff},
	} {
		began := time.Now()
		if err := errors.Join(event.do(), user.Await(ctx)); err != nil {
			t.Fatalf("%s: %v", event.name, err)
		}
		t.Logf("%s: the longest request took %v", event.name, user.Longest(began, time.Now()))
	}
	if err := lab.Reserved(); err != nil {
		t.Error(err)
	}
	if _, err := user.Stop(); err != nil {
		t.Error(err)
	}
}

// newFailoverLab starts three HA hosts that serve one target.
func newFailoverLab(t *testing.T) *failover.Lab {
	t.Helper()
	lab, err := failover.New(newContext(t), binary, t.TempDir(), 3)
	hosts.Require(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(lab.Logs())
		}
		if err := lab.Close(); err != nil {
			t.Error(err)
		}
	})
	return lab
}
