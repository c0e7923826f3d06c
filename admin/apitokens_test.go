package admin_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/itest/harness/eventually"
	"pstorage/meta/metapb"
)

func TestAnAPITokenWorksUntilItIsRevoked(t *testing.T) {
	cluster, c := withVolume(t, 0)
	ctx, other := t.Context(), cluster.NewClient(nil)
	create := func(name string, o admin.APITokenOptions) error {
		_, _, err := c.CreateAPIToken(ctx, name, o)
		return err
	}
	o := admin.APITokenOptions{Role: admin.RoleProvisioner, Directory: "team/", Lifetime: time.Hour}
	wantError(t, create("ci", o), admin.NotFound, "directory team/ does not exist")
	ok(c.CreateDirectory(ctx, "team", nil))
	secret, created, err := c.CreateAPIToken(ctx, "ci", o)
	check(err)
	wantError(t, create("ci", o), admin.Exists, "already exists")
	wantError(t, create("x", admin.APITokenOptions{Role: "root"}), admin.Invalid, "viewer, provisioner or admin")
	wantError(t, create("x", admin.APITokenOptions{Role: admin.RoleViewer, Lifetime: -time.Hour}), admin.Invalid, "lifetime")

	check(cluster.RestartMeta(ctx))
	token := ok(other.VerifyAPIToken(ctx, secret))
	if token.ID != created.ID || token.Role != o.Role || token.Directory != "team" || token.Expires.Sub(token.Created) != time.Hour {
		t.Errorf("verified %+v, created %+v", token, created)
	}
	wantError(t, errorOnly(other.VerifyAPIToken(ctx, secret+"A")), admin.Unauthenticated, "malformed")
	wantError(t, errorOnly(other.VerifyAPIToken(ctx, "pst_"+strings.Repeat("A", 52))), admin.Unauthenticated, "unknown")
	ok(other.CreateVolume(admin.WithToken(ctx, token), "team/v", smallVolume))

	misuse := fmt.Sprint(c.RevokeAPIToken(ctx, secret), create(secret, o))
	check(c.RevokeAPIToken(ctx, "ci"))
	wantError(t, errorOnly(other.VerifyAPIToken(ctx, secret)), admin.Unauthenticated, "revoked")
	wantError(t, c.RevokeAPIToken(ctx, "ci"), admin.NotFound, "does not exist")
	eventually.Succeeds(t, time.Minute, func() error {
		events := ok(ok(c.Conn()).Events.ListEvents(ctx, &metapb.ListEventsRequest{})).String()
		if !strings.Contains(events, "by API token ci") || !strings.Contains(events, "API token ci was revoked") || strings.Contains(events+misuse, secret) {
			return fmt.Errorf("events: %s\nerrors: %s", events, misuse)
		}
		return nil
	})
}

func TestLifetimesAreDurationsOrDays(t *testing.T) {
	for text, want := range map[string]time.Duration{"": 0, "90m": 90 * time.Minute, "2d": 48 * time.Hour} {
		if got, err := admin.ParseLifetime(text); got != want || err != nil {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"0", "0d", "-1h", "1ms", "d", "1.5d", "7", "99999999d"} {
		wantError(t, errorOnly(admin.ParseLifetime(text)), admin.Invalid, "invalid lifetime")
	}
}
