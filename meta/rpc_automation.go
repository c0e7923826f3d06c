package meta

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
)

const (
	// maxAPITokenTime is the maximum lifetime of an API token that expires.
	maxAPITokenTime = 100 * 365 * 24 * time.Hour
	// clockInterval is how often the request clock is stored while such a token is in use.
	clockInterval = time.Minute
)

// automationService adds the calls that need the request clock to the leader's calls about tasks.
type automationService struct {
	*leader.Leader
	t *term
}

func (a automationService) CreateApiToken(ctx context.Context, in *metapb.CreateApiTokenRequest) (*metapb.ApiToken, error) {
	if in.Seconds < 0 || in.Seconds > int64(maxAPITokenTime/time.Second) {
		return nil, status.Error(codes.InvalidArgument, "the lifetime of an API token must be between 1 second and 100 years")
	}
	now := a.t.clock.date()
	token := &fsmpb.ApiToken{Id: in.Id, Name: in.Name, Role: in.Role, Directory: in.Directory, Created: now.Unix(), Creator: requester(ctx),
		EventsSince: now.UnixMilli()}
	if in.Seconds > 0 {
		token.Expires, token.Deadline = token.Created+in.Seconds, int64(a.t.clock.now()+time.Duration(in.Seconds)*time.Second)
	}
	result, err := a.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_CreateApiToken{CreateApiToken: &fsmpb.CreateApiToken{Hash: in.Hash, Token: token}}})
	if err != nil {
		return nil, leader.Status(err)
	}
	return a.t.apiTokenOut(result.(*fsmpb.ApiToken)), nil
}

func (t *term) apiTokenOut(k *fsmpb.ApiToken) *metapb.ApiToken {
	now := t.clock.date()
	out := &metapb.ApiToken{Id: k.Id, Name: k.Name, Role: k.Role, Directory: k.Directory, CreatedUnix: k.Created, ExpiresUnix: k.Expires,
		Expired: fsm.APITokenExpired(k, now, t.clock.now()), Creator: k.Creator, EventsAfter: k.EventsAfter}
	if k.EventsSince <= now.UnixMilli() { // a date that was ahead must not hide the present events
		out.EventsSinceUnixMs = k.EventsSince
	}
	return out
}

// recordClock stores the request clock if a token would gain time from a change of leader. Only
// changes advance the stored clock, so a token that only reads would otherwise get its whole
// lifetime again from a leader whose date is behind.
func (t *term) recordClock(ctx context.Context, k *fsmpb.ApiToken, stored time.Duration) {
	now, deadline := t.clock.now(), time.Duration(k.Deadline)
	if stored >= deadline || now < deadline && now-stored < clockInterval {
		return
	}
	t.storeClock(ctx, now)
}

// storeClock commits an empty request, from which the next leader resumes the request clock.
func (t *term) storeClock(ctx context.Context, now time.Duration) {
	key := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, t.Number()), uint64(now))
	request := &fsmpb.Request{Key: key, Time: int64(now)}
	_, _ = t.Propose(ctx, &fsmpb.Command{Request: request, Command: &fsmpb.Command_Reply{Reply: &fsmpb.Reply{}}}) // the next use tries again
}

// replayAPIToken describes a token that an earlier attempt has created. If the token has been
// revoked since, the caller must not receive it as a working one.
func replayAPIToken(_ context.Context, l *leading, c repeated) (reply proto.Message, err error) {
	t := l.members.t
	err = t.View(func(v *fsm.View) error {
		k := v.APIToken(c.req.(*metapb.CreateApiTokenRequest).Hash)
		if k == nil {
			return status.Error(codes.FailedPrecondition, "the token was created, but has already been revoked")
		}
		reply = t.apiTokenOut(k)
		return nil
	})
	return reply, err
}

func (a automationService) ListApiTokens(ctx context.Context, _ *metapb.ListApiTokensRequest) (*metapb.ListApiTokensReply, error) {
	if err := a.t.Verify(ctx); err != nil {
		return nil, leader.Status(err)
	}
	out := &metapb.ListApiTokensReply{}
	err := a.t.View(func(v *fsm.View) error {
		for _, k := range v.APITokens() {
			out.Tokens = append(out.Tokens, a.t.apiTokenOut(k))
		}
		return nil
	})
	return out, leader.Status(err)
}

func (a automationService) RevokeApiToken(ctx context.Context, in *metapb.RevokeApiTokenRequest) (*metapb.RevokeApiTokenReply, error) {
	_, err := a.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_RevokeApiToken{RevokeApiToken: &fsmpb.RevokeApiToken{Name: in.Name}}})
	return &metapb.RevokeApiTokenReply{}, leader.Status(err)
}

// VerifyApiToken confirms the quorum first, so that a deposed leader does not accept a token that
// its successor has revoked.
func (a automationService) VerifyApiToken(ctx context.Context, in *metapb.VerifyApiTokenRequest) (*metapb.ApiToken, error) {
	if err := a.t.Verify(ctx); err != nil {
		return nil, leader.Status(err)
	}
	var k *fsmpb.ApiToken
	var stored time.Duration
	err := a.t.View(func(v *fsm.View) error {
		if k, stored = v.APIToken(in.Hash), v.RequestLog().Newest; k == nil {
			return fsm.ErrUnknownAPIToken
		}
		return nil
	})
	if err != nil {
		return nil, leader.Status(err)
	}
	out := a.t.apiTokenOut(k)
	a.t.recordClock(ctx, k, stored)
	return out, nil
}

func (a automationService) ClaimKey(ctx context.Context, in *metapb.ClaimKeyRequest) (*metapb.KeyRecord, error) {
	c := &fsmpb.ClaimKey{Key: in.Key, Digest: in.Digest, Nonce: in.Nonce, Time: int64(a.t.clock.now())}
	return keyRecordOut(a.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_ClaimKey{ClaimKey: c}}))
}

func (a automationService) CompleteKey(ctx context.Context, in *metapb.CompleteKeyRequest) (*metapb.KeyRecord, error) {
	if err := fsm.CheckResponse(in.Response); err != nil { // keeps it out of the log
		return nil, leader.Status(err)
	}
	c := &fsmpb.CompleteKey{Key: in.Key, Nonce: in.Nonce, Response: in.Response}
	return keyRecordOut(a.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_CompleteKey{CompleteKey: c}}))
}

func keyRecordOut(result any, err error) (*metapb.KeyRecord, error) {
	if err != nil {
		return nil, leader.Status(err)
	}
	r := result.(*fsmpb.KeyRecord)
	return &metapb.KeyRecord{Nonce: r.Nonce, Complete: r.Complete, Response: r.Response}, nil
}

func createAPITokenEvent(_ *Server, in *metapb.CreateApiTokenRequest) events.Event {
	what := fmt.Sprintf("API token %s was created with the role %s", in.Name, in.Role)
	return event("api-token-created", what+either(in.Directory == "", "", " for directory "+named(in.Directory)[0]))
}

func revokeAPITokenEvent(_ *Server, in *metapb.RevokeApiTokenRequest) events.Event {
	return event("api-token-revoked", "API token "+in.Name+" was revoked")
}

func setTenantLimitsEvent(_ *Server, in *metapb.SetTenantLimitsRequest) events.Event {
	return event("quota-set", "the tenant limits were changed", named(in.Path)...)
}

func startTaskEvent(_ *Server, in *metapb.StartTaskRequest) events.Event {
	return event("volume-changed", "a "+in.Kind+" task was started", named(in.Path)...)
}

func cancelTaskEvent(s *Server, in *metapb.CancelTaskRequest) (e events.Event) {
	_ = s.View(func(v *fsm.View) error { // a finished task stays as it is
		if t, _ := v.Task(in.Id); t != nil && !fsm.TaskFinished(t) {
			e = event("volume-changed", "a "+t.Kind+" task was canceled", named(t.Path)...)
		}
		return nil
	})
	return e
}
