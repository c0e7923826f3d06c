package fsm

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"pstorage/meta/fsm/fsmpb"
)

func tokenHash(name string) []byte { return new(sha256.Sum256([]byte(name)))[:] }

func apiToken(name, role, directory string) *fsmpb.CreateApiToken {
	return &fsmpb.CreateApiToken{Hash: tokenHash(name), Token: &fsmpb.ApiToken{Id: tokenHash(name)[:APITokenIDSize], Name: name, Role: role, Directory: directory}}
}

func reusableToken() *fsmpb.AddToken {
	return &fsmpb.AddToken{Now: 1, Token: &fsmpb.JoinToken{Id: []byte("12345678"), Hash: tokenHash("join"), Roles: "client", Expires: 100, Reusable: true}}
}

// drawAutomation draws commands that hit few tokens, keys and tasks.
func drawAutomation(t *rapid.T, path string) any {
	n, name := rapid.IntRange(1, 3).Draw(t, "n"), rapid.SampledFrom([]string{"a", "b"}).Draw(t, "name")
	choices := []any{
		apiToken(name, RoleViewer, path), &fsmpb.RevokeApiToken{Name: name},
		claimOf(n, time.Duration(rapid.IntRange(1, 60).Draw(t, "hours"))*time.Hour), completion(n, name),
		stepCommand(n, n, &fsmpb.CreateNode{Path: path, Size: 1 << 20}),
		&fsmpb.StartTask{Kind: TaskFlatten, Path: path}, &fsmpb.UpdateTask{Id: uint64(n), State: fsmpb.Task_State(n + 1)},
		guarded(&fsmpb.Precondition{Path: path, Revision: uint64(n - 1)}, &fsmpb.Resize{Path: path, Size: 1 << 38}),
	}
	return choices[rapid.IntRange(0, len(choices)-1).Draw(t, "command")]
}

func TestAutomationWaitsForItsLevel(t *testing.T) {
	b := requestBench(t, automationLevel-1)
	for _, c := range []any{
		apiToken("a", RoleAdmin, ""), &fsmpb.RevokeApiToken{Name: "a"}, claimOf(1, 1), completion(1, ""),
		stepCommand(1, 1, &fsmpb.CreateNode{Path: "/v"}), guarded(&fsmpb.Precondition{Path: "/"}, &fsmpb.CreateNode{Path: "/v"}),
		&fsmpb.StartTask{Kind: TaskFlatten}, &fsmpb.UpdateTask{Id: 1}, reusableToken(),
	} {
		b.refused(t, c, ErrLevel)
	}
}

func TestAPITokensAreCreatedOnceAndRevoked(t *testing.T) {
	b := requestBench(t, automationLevel)
	mustDo(t, b, &fsmpb.CreateNode{Path: "/team", Directory: true})
	mustDo(t, b, &fsmpb.CreateNode{Path: "/volume", Size: 1 << 20})
	for range 2 { // the reply to the first may be lost
		if got := must[*fsmpb.ApiToken](t, b, apiToken("b", RoleProvisioner, "/team/")); got.Directory != "/team" {
			t.Errorf("created %v", got)
		}
	}
	mustDo(t, b, apiToken("a", RoleViewer, ""))
	sameName, sameSecret := apiToken("other", RoleAdmin, ""), apiToken("other", RoleAdmin, "")
	sameName.Token.Name, sameSecret.Hash = "a", tokenHash("a")
	b.refused(t, sameName, ErrExists)
	b.refused(t, sameSecret, ErrExists)
	b.refused(t, apiToken("c", RoleViewer, "/missing"), ErrNotFound)
	for _, c := range []*fsmpb.CreateApiToken{{}, apiToken("a b", RoleViewer, ""), apiToken(strings.Repeat("n", 65), RoleViewer, ""),
		apiToken("c", "client", ""), apiToken("c", RoleViewer, "/volume"), apiToken("c", RoleViewer, "/"), apiToken("c", RoleViewer, "/team/..")} {
		b.refused(t, c, ErrInvalid)
	}
	mustDo(t, b, &fsmpb.RevokeApiToken{Name: "a"})
	b.refused(t, &fsmpb.RevokeApiToken{Name: "a"}, ErrUnknownAPIToken)
	b.inspect(t, func(v *View) {
		if all := v.APITokens(); len(all) != 1 || v.APIToken(tokenHash("a")) != nil || v.APIToken(tokenHash("b")).GetRole() != RoleProvisioner {
			t.Errorf("tokens: %v", all)
		}
	})
}

func TestAPITokensAreBounded(t *testing.T) {
	b := requestBench(t, automationLevel)
	err := b.change(func(tx *txn) {
		for i := range MaxAPITokens - 1 {
			c := apiToken(fmt.Sprint("t", i), RoleViewer, "")
			tx.putMessage(tx.apiTokens, c.Hash, c.Token)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	mustDo(t, b, apiToken("last", RoleViewer, ""))
	b.refused(t, apiToken("more", RoleViewer, ""), ErrInvalid)
}

func TestAnAPITokenExpiresByEitherClock(t *testing.T) {
	token := &fsmpb.ApiToken{Expires: 1000, Deadline: int64(time.Hour)}
	for _, c := range []struct {
		name  string
		date  int64
		clock time.Duration
		want  bool
	}{
		{"valid", 999, time.Hour - 1, false},
		{"the cluster was down", 1000, 0, true},
		{"the date was set back", 1, time.Hour, true},
	} {
		if APITokenExpired(token, time.Unix(c.date, 0), c.clock) != c.want || APITokenExpired(&fsmpb.ApiToken{}, time.Unix(c.date, 0), c.clock) {
			t.Errorf("%s: want expired %v, and only with an expiry", c.name, c.want)
		}
	}
}

func TestAReusableTokenAdmitsHostsUntilItEnds(t *testing.T) {
	b, add := requestBench(t, automationLevel), reusableToken()
	mustDo(t, b, &fsmpb.SetAuthority{Authority: &fsmpb.Authority{Certificate: []byte("c"), Sealed: []byte("s")}})
	mustDo(t, b, add)
	joining := func(n int, now int64, hash []byte) *fsmpb.AdmitNode {
		c := admit(n, now)
		c.Token, c.TokenHash = add.Token.Id, hash
		return c
	}
	for n := range 3 {
		mustDo(t, b, joining(n, 99, add.Token.Hash))
	}
	b.refused(t, joining(3, 99, bytes.Repeat([]byte{1}, hashSize)), ErrToken)
	b.refused(t, joining(3, 100, add.Token.Hash), ErrToken)
	b.inspect(t, func(v *View) {
		if got := v.Token(add.Token.Id); got.GetUses() != 3 {
			t.Errorf("token %v", got)
		}
	})
	mustDo(t, b, &fsmpb.RevokeToken{Id: add.Token.Id})
	b.refused(t, joining(3, 99, add.Token.Hash), ErrToken)
}

func TestTheFormatOfAutomationIsStable(t *testing.T) {
	b, _ := snapped(t)
	b.clone(t, 1, "/c")
	for _, c := range []any{
		apiToken("a", RoleAdmin, ""), claimOf(1, time.Second), completion(1, "done"), claimOf(2, time.Minute),
		stepCommand(2, 1, &fsmpb.StartTask{Kind: TaskFlatten, Path: "/c", Now: 5}), &fsmpb.StartTask{Kind: TaskFlatten, Path: "/v", Now: 6},
		&fsmpb.SetLabels{Path: "/v", Set: map[string]string{"b": "2", "a": "1"}}, &fsmpb.SetSchedule{Path: "/v", Schedule: &fsmpb.Schedule{Daily: 7}},
	} {
		mustDo(t, b, c)
	}
	restored := newBench(t)
	b.copyTo(t, restored)
	restored.check(t)
	d := restored.dump()
	have := fmt.Sprintf("api-tokens %x\nclaims %x\nclaim-order %x\nclaim-owners %x\ntasks %x\ncounters %x %x\nrevisions %x %x\n",
		d["api-tokens"], d["claims"], d["claim-order"], d["claim-owners"], d["tasks"], d["cluster"][string(claimsKey)], d["cluster"][string(lastTaskKey)],
		restored.lookup(t, "/v").Revision(), restored.snapshotRevision(t, 1))
	const golden = "testdata/automation.golden"
	if *update {
		if err := os.WriteFile(golden, []byte(have), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(golden); err != nil || have != string(want) {
		t.Errorf("have:\n%swant:\n%s%v", have, want, err)
	}
}
