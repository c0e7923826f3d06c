package meta

import (
	"bytes"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// The maximum lifetimes of join tokens.
const (
	maxTokenTime         = 30 * 24 * time.Hour
	maxReusableTokenTime = 365 * 24 * time.Hour
)

// maxWrappingKey is the size of the longest wrapping key, in bytes.
const maxWrappingKey = 32

func (m *membership) CreateToken(ctx context.Context, in *metapb.CreateTokenRequest) (*metapb.CreateTokenReply, error) {
	roles, err := trust.ParseRoles(in.Roles)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	limit := maxTokenTime
	if in.Reusable {
		limit = maxReusableTokenTime
	}
	if in.Seconds <= 0 || in.Seconds > int64(limit/time.Second) {
		return nil, status.Errorf(codes.InvalidArgument, "the lifetime of a token must be between 1s and %v, not %v",
			limit, time.Duration(in.Seconds)*time.Second)
	}
	if len(in.WrappingKey) > maxWrappingKey {
		return nil, status.Errorf(codes.InvalidArgument, "the wrapping key of a token must not exceed %d bytes", maxWrappingKey)
	}
	now := time.Now().Unix()
	token := &fsmpb.JoinToken{Id: in.Id, Hash: in.Hash, Roles: roles.String(), Expires: now + in.Seconds, Reusable: in.Reusable,
		WrappingKey: in.WrappingKey, Created: now}
	if peer, proven := transport.PeerOf(ctx); proven {
		token.Issuer = peer.Node[:]
	}
	_, err = m.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_AddToken{AddToken: &fsmpb.AddToken{Token: token, Now: now}}})
	if err != nil {
		return nil, leader.Status(err)
	}
	return &metapb.CreateTokenReply{}, nil
}

// usableTokens returns the tokens with which a machine can still join.
func usableTokens(v *fsm.View) (out []*fsmpb.JoinToken) {
	now := time.Now().Unix()
	for _, t := range v.Tokens() {
		if t.Expires > now {
			out = append(out, t)
		}
	}
	return out
}

func (m *membership) ListTokens(context.Context, *metapb.ListTokensRequest) (*metapb.ListTokensReply, error) {
	out := &metapb.ListTokensReply{}
	err := m.t.View(func(v *fsm.View) error {
		for _, t := range usableTokens(v) {
			out.Tokens = append(out.Tokens, &metapb.JoinToken{Id: t.Id, Roles: t.Roles, ExpiresUnix: t.Expires,
				CreatedUnix: t.Created, Issuer: t.Issuer, IssuerMachine: v.CertifiedNode(t.Issuer).GetMachine(), Reusable: t.Reusable, Uses: t.Uses,
				WrappingKey: t.WrappingKey})
		}
		return nil
	})
	return out, leader.Status(err)
}

func (m *membership) RevokeToken(ctx context.Context, in *metapb.RevokeTokenRequest) (*metapb.RevokeTokenReply, error) {
	_, err := m.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_RevokeToken{RevokeToken: &fsmpb.RevokeToken{Id: in.Id}}})
	if errors.Is(err, fsm.ErrToken) {
		return nil, status.Error(codes.NotFound, err.Error())
	}
	return &metapb.RevokeTokenReply{}, leader.Status(err)
}

// includeTokens makes the revocation of a machine cover every token that it may have issued, and
// counts them in the reply. A token without a recorded issuer may come from any admin machine.
func includeTokens(v *fsm.View, c *fsmpb.RevokeNode, reply *metapb.RevokeNodeReply) {
	node := v.CertifiedNode(c.Id)
	roles, err := trust.ParseRoles(node.GetRoles())
	if err != nil || !roles.Any(trust.Admin) || node.GetRevoked() != 0 {
		return
	}
	c.UnattributedTokens = true
	for _, t := range usableTokens(v) {
		if t.Created == 0 || bytes.Equal(t.Issuer, c.Id) {
			reply.RevokedTokens++
		}
	}
}
