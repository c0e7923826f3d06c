package meta

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
)

func TestATenantHoldsAQuarterOfTheResultsAtMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const result = 5000
		var r tenantResults
		held := 0
		for end := time.Now().Add(fsm.RequestRetention); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			if !r.isOverdrawn("/t") {
				r.charge("/t", result)
				held += result
			}
		}
		if want := fsm.MaxRequestBytes / 4; held > want+result || held < want-result {
			t.Errorf("the tenant holds %d bytes, want about %d", held, want)
		}
	})
}

func TestOnlyTheTenantWithTooManyResultsIsRefused(t *testing.T) {
	c := found(t, 1)
	m := c.client()
	mkdir := func(tenant, path string) error {
		_, err := m.Create(requestid.WithTenant(within(t), tenant), &metapb.CreateRequest{Path: path, Directory: true})
		return err
	}
	if err := errors.Join(mkdir("", "/a"), mkdir("", "/b"), mkdir("/a", "/a/1")); err != nil {
		t.Fatal(err)
	}
	results := &c.running[0].leader.Load().members.t.results
	if got := slices.Collect(maps.Keys(results.budgets)); !slices.Equal(got, []string{"/a"}) {
		t.Errorf("charged %q, want only /a", got)
	}
	results.charge("/a", tenantResultBytes)
	results.charge("/a", tenantResultBytes)
	if err := mkdir("/a", "/a/2"); err == nil || !strings.Contains(err.Error(), "too many changes") {
		t.Errorf("the tenant's change: got %v, want a refusal", err)
	}
	_, err := m.Lookup(requestid.WithTenant(within(t), "/a"), &metapb.LookupRequest{Path: "/a/1"})
	if err = errors.Join(err, mkdir("/b", "/b/1"), mkdir("", "/a/2")); err != nil {
		t.Error(err)
	}
}
