package budget_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/budget"
	"pstorage/meta/monitoring/health"
)

const day = 24 * time.Hour

// site is a cluster in virtual time, which starts on January 1, 2000.
type site struct{ *metatest.Cluster }

func atSite(t *testing.T, test func(site)) {
	synctest.Test(t, func(t *testing.T) {
		s := site{metatest.New(t)}
		defer s.Close()
		test(s)
	})
}

// after checks what a new leader reports after some time. None runs meanwhile, which is faster.
func (s site) after(d time.Duration, want string) {
	s.T.Helper()
	s.Depose()
	time.Sleep(d)
	status, err := s.Lead().Status(s.T.Context(), &metapb.StatusRequest{})
	if err != nil {
		s.T.Fatal(err)
	}
	var have []string
	for _, c := range status.Conditions {
		if c.Code == "credential-expires" || c.Code == "limit-near" {
			have = append(have, strings.TrimSuffix(c.Summary, "."))
		}
	}
	if got := strings.Join(have, "; "); got != want {
		s.T.Errorf("%q, want %q", got, want)
	}
}

func apiToken(name string, life time.Duration) *fsmpb.Command {
	hash := sha256.Sum256([]byte(name))
	t := &fsmpb.ApiToken{Id: hash[:fsm.APITokenIDSize], Name: name, Role: fsm.RoleViewer, Created: time.Now().Unix()}
	if life > 0 {
		t.Expires = time.Now().Add(life).Unix()
	}
	return &fsmpb.Command{Command: &fsmpb.Command_CreateApiToken{CreateApiToken: &fsmpb.CreateApiToken{Hash: hash[:], Token: t}}}
}

func (s site) revoke(name string) {
	s.Do(&fsmpb.Command{Command: &fsmpb.Command_RevokeApiToken{RevokeApiToken: &fsmpb.RevokeApiToken{Name: name}}})
}

func TestAnAPITokenIsReportedFromBeforeItsEndUntilItIsRevoked(t *testing.T) {
	atSite(t, func(s site) {
		s.Do(apiToken("forever", 0))
		s.Do(apiToken("brief", 4*day))
		s.Do(apiToken("csi", 366*day))
		s.after(2*day, "")
		s.after(day+time.Hour, "API token brief: expires on 2000-01-05 00:00 UTC")
		s.revoke("brief")
		s.after(332*day, "")
		s.after(day, "API token csi: expires on 2001-01-01 00:00 UTC")
		s.after(100*day, "API token csi: expired on 2001-01-01 00:00 UTC")
		s.revoke("csi")
		s.after(0, "")
	})
}

func TestOnlyJoinTokensThatHostsDependOnAreReported(t *testing.T) {
	atSite(t, func(s site) {
		s.Do(&fsmpb.Command{Command: &fsmpb.Command_SetAuthority{SetAuthority: &fsmpb.SetAuthority{
			Authority: &fsmpb.Authority{Certificate: []byte("c"), Sealed: []byte("k")}}}})
		now := time.Now().Unix()
		for id, token := range map[string]*fsmpb.JoinToken{"one-time": {}, "unused..": {Reusable: true}, "csi-node": {Reusable: true, Uses: 3}} {
			token.Id, token.Hash, token.Roles, token.Created, token.Expires = []byte(id), make([]byte, sha256.Size), "client", now, now+366*86400
			s.Do(&fsmpb.Command{Command: &fsmpb.Command_AddToken{AddToken: &fsmpb.AddToken{Token: token, Now: now}}})
		}
		s.after(330*day, "")
		s.after(10*day, "Join tokens 6373692d6e6f6465, 756e757365642e2e: expires on 2001-01-01 00:00 UTC")
		s.after(30*day, "Join token 6373692d6e6f6465: expired on 2001-01-01 00:00 UTC")
		s.Do(&fsmpb.Command{Command: &fsmpb.Command_RevokeToken{RevokeToken: &fsmpb.RevokeToken{Id: []byte("csi-node")}}})
		s.after(0, "")
	})
}

func TestACountIsReportedFromNinetyPercent(t *testing.T) {
	atSite(t, func(s site) {
		s.DoMany(922, func(i int) *fsmpb.Command { return apiToken(fmt.Sprint("t", i), 0) })
		s.after(0, "Limit api-tokens: 922 of at most 1024 are in use")
		s.revoke("t0")
		s.after(0, "")
	})
}

func TestAQuotaIsReportedFromNinetyPercent(t *testing.T) {
	atSite(t, func(s site) {
		s.Do(&fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: "/v", Size: 95 << 20}}})
		for _, c := range []struct {
			limit uint64
			want  string
		}{{100 << 20, "Directory / has less than 10% of the quota left"}, {200 << 20, ""}} {
			s.Do(&fsmpb.Command{Command: &fsmpb.Command_SetQuota{SetQuota: &fsmpb.SetQuota{Path: "/", Limit: c.limit}}})
			s.after(0, c.want)
		}
	})
}

func TestTheSnapshotsOfAScheduledVolumeAreReportedFromNinetyPercent(t *testing.T) {
	atSite(t, func(s site) {
		f := s.Do(&fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: "/v", Size: 1 << 20}}}).(*fsm.File)
		s.DoMany(900, func(i int) *fsmpb.Command {
			snapshot := &fsmpb.Snapshot{Id: fmt.Appendf(nil, "%0*d", fsm.SnapshotIDSize, i), Layer: uint32(i + 1)}
			return &fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{
				Files: []*fsmpb.TakeSnapshot{{File: f.ID, Idle: true, Snapshot: snapshot}}}}}
		})
		s.after(0, "")
		s.Depose()
		s.Do(&fsmpb.Command{Command: &fsmpb.Command_SetSchedule{SetSchedule: &fsmpb.SetSchedule{Path: "/v", Schedule: &fsmpb.Schedule{Daily: 1}}}})
		var got []health.Condition
		_ = s.Machine.View(func(v *fsm.View) error { // without a leader, whose schedule would add one
			new(budget.Limits).Conditions(v, func(c health.Condition) { got = append(got, c) })
			return nil
		})
		if len(got) != 1 || got[0].Object != "v" || !strings.Contains(got[0].What, "900 of at most 1000") {
			t.Error(got)
		}
	})
}

func TestATenantIsReportedFromNinetyPercentOfALimit(t *testing.T) {
	atSite(t, func(s site) {
		s.Do(&fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: "/t", Directory: true}}})
		token := apiToken("t", 0)
		token.GetCreateApiToken().Token.Directory, token.GetCreateApiToken().Token.Role = "/t", fsm.RoleProvisioner
		s.Do(token)
		limit := func(n uint64) {
			s.Do(&fsmpb.Command{Command: &fsmpb.Command_SetTenantLimits{SetTenantLimits: &fsmpb.SetTenantLimits{Path: "/t", Set: map[string]uint64{"volumes": n}}}})
		}
		l := s.Lead()
		reports := func(want bool) {
			t.Helper()
			time.Sleep(time.Minute)
			status, err := l.Status(t.Context(), &metapb.StatusRequest{})
			if got := strings.Contains(status.String(), "Limit tenant t: the tenant uses 90% of its volumes"); err != nil || got != want {
				t.Errorf("want %v: %v, %v", want, status.GetConditions(), err)
			}
		}
		limit(10)
		for i := range 9 {
			reports(false)
			path := fmt.Sprint("/t/v", i)
			if err := l.AdmitTenant("/t", leader.TenantCreate, &metapb.CreateRequest{Path: path}); err != nil {
				t.Fatal(err)
			}
			s.Do(&fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: path, Size: 1 << 20}}})
		}
		reports(true)
		reports(true)
		s.Depose()
		l = s.Lead()
		reports(true)
		limit(20)
		reports(false)
		limit(10) // no request of the tenant follows
		time.Sleep(time.Hour)
		reports(true)
	})
}
