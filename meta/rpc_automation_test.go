package meta

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
)

func apiTokenRequest(name string, seconds int64) *metapb.CreateApiTokenRequest {
	hash := sha256.Sum256([]byte(name))
	return &metapb.CreateApiTokenRequest{Id: hash[:fsm.APITokenIDSize], Hash: hash[:], Name: name, Role: fsm.RoleAdmin, Seconds: seconds}
}

func TestOnlyAdministratorsManageAPITokens(t *testing.T) {
	c := foundWith(t, "secret", 1)
	admin, ctx, request := c.joined(trust.Admin).client(), within(t), apiTokenRequest("ci", 0)
	sure(metapb.NewAutomationClient(admin).CreateApiToken(ctx, request))
	other, _ := c.invited(admin, "other", trust.Everything&^trust.Admin)
	a := metapb.NewAutomationClient(other)
	for i, err := range []error{
		errorOf(a.CreateApiToken(ctx, apiTokenRequest("mine", 0))), errorOf(a.ListApiTokens(ctx, &metapb.ListApiTokensRequest{})),
		errorOf(a.RevokeApiToken(ctx, &metapb.RevokeApiTokenRequest{Name: "ci"})), errorOf(a.VerifyApiToken(ctx, &metapb.VerifyApiTokenRequest{Hash: request.Hash})),
		errorOf(a.ClaimKey(ctx, &metapb.ClaimKeyRequest{})), errorOf(a.CancelTask(ctx, &metapb.CancelTaskRequest{Id: 1})),
	} {
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("call %d: %v", i, err)
		}
	}
	c.stop(0)
	dump := string(sure(json.Marshal(sure(Dump(c.dirs[0], true)))))
	for _, hash := range []string{hex.EncodeToString(request.Hash), strings.Trim(string(sure(json.Marshal(request.Hash))), `"`)} {
		if strings.Contains(dump, hash) {
			t.Errorf("the dump has the hash %s", hash)
		}
	}
}

func TestHostsJoinWithAReusableTokenUntilItIsRevoked(t *testing.T) {
	c := foundWith(t, "secret", 1)
	admin, ctx := c.joined(trust.Admin).client(), within(t)
	token := sure(join.NewToken(sure(admin.ListNodes(ctx, &metapb.ListNodesRequest{})).Authority))
	hash := join.Hash(token.Secret[:])
	request := &metapb.CreateTokenRequest{Id: token.ID[:], Hash: hash[:], Roles: "client", Seconds: int64(maxReusableTokenTime.Seconds())}
	if _, err := admin.CreateToken(ctx, request); status.Code(err) != codes.InvalidArgument {
		t.Errorf("a one-time token for a year: %v", err)
	}
	request.Reusable = true
	sure(admin.CreateToken(ctx, request))
	for _, name := range []string{"a", "b"} {
		if err := (&machine{c: c, name: name}).withToken(token); err != nil {
			t.Fatal(err)
		}
	}
	if all := sure(admin.ListTokens(ctx, &metapb.ListTokensRequest{})).Tokens; len(all) != 1 || !all[0].Reusable || all[0].Uses != 2 {
		t.Errorf("tokens: %v", all)
	}
	sure(admin.RevokeToken(ctx, &metapb.RevokeTokenRequest{Id: token.ID[:]}))
	if err := (&machine{c: c, name: "c"}).withToken(token); err == nil {
		t.Error("a host has joined with a revoked token")
	}
}

// setClocks gives the leader a date that is off by so much, and lets time pass on its request
// clock.
func (c *servers) setClocks(dateError, passed time.Duration) {
	clock := &c.running[c.leader()].leader.Load().members.t.clock
	clock.dateError.Store(int64(dateError))
	clock.base.Add(int64(passed))
}

func TestAWrongDateNeitherRevivesATokenNorExpiresAKey(t *testing.T) {
	const year = 365 * 24 * time.Hour
	c, ctx := found(t, 1), within(t)
	a := metapb.NewAutomationClient(c.client())
	short, long, key := apiTokenRequest("short", 3600), apiTokenRequest("long", 3*3600), make([]byte, fsm.ClaimSize)
	want := func(when string, shortExpired, longExpired bool) {
		t.Helper()
		for token, expired := range map[*metapb.CreateApiTokenRequest]bool{short: shortExpired, long: longExpired} {
			if got := sure(a.VerifyApiToken(ctx, &metapb.VerifyApiTokenRequest{Hash: token.Hash})); got.Expired != expired {
				t.Errorf("%s: token %s has expired: %v", when, token.Name, got.Expired)
			}
		}
	}
	newLeader := func(dateError, passed time.Duration) {
		c.stop(0)
		c.start(0)
		c.setClocks(dateError, passed)
	}
	claim := &metapb.ClaimKeyRequest{Key: key, Digest: key, Nonce: key}
	sure(a.CreateApiToken(ctx, short))
	sure(a.CreateApiToken(ctx, long))
	sure(a.ClaimKey(ctx, claim))
	sure(a.CompleteKey(ctx, &metapb.CompleteKeyRequest{Key: key, Nonce: key}))

	c.setClocks(year, 0)
	want("a step forward", true, true)
	if !sure(a.ClaimKey(ctx, claim)).Complete {
		t.Error("a step of the date has expired the key")
	}
	c.setClocks(0, 0)
	want("corrected", false, false)
	c.setClocks(-year, 2*time.Hour)
	want("two hours after a step back", true, false)
	newLeader(-year, 0)
	want("at a new leader whose date is behind", true, false)
	c.setClocks(-year, time.Hour)
	want("an hour later", true, true)
	if c.setClocks(-year, fsm.ClaimRetention); sure(a.ClaimKey(ctx, claim)).Complete {
		t.Error("the key is retained for as long as the date is behind")
	}
}
