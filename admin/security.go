package admin

import (
	"context"
	"encoding/hex"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
	"pstorage/meta/trust/join"
)

// Nodes returns the machines that have joined the cluster.
func (c *Client) Nodes(ctx context.Context) (views.Nodes, error) {
	reply, err := c.listNodes(ctx, "nodes")
	return views.NewNodes(reply), err
}

func (c *Client) listNodes(ctx context.Context, what string) (*metapb.ListNodesReply, error) {
	reply, err := callMeta(ctx, c, metapb.MetaClient.ListNodes, &metapb.ListNodesRequest{})
	return reply, c.Explain(what, err)
}

// Revocation is the result of RevokeNode.
type Revocation struct {
	Node    views.Node
	Tokens  uint64          // unused tokens that were revoked with it
	Servers []views.Removal // its chunk servers, which are offline from now on
}

// RevokeNode shuts a machine out of the cluster. which is its ID, or its name if that is unique.
// force revokes it even if it has a metadata server, or the only replicas of chunks.
func (c *Client) RevokeNode(ctx context.Context, which string, force bool) (*Revocation, error) {
	nodes, err := c.listNodes(ctx, "node "+which)
	if err != nil {
		return nil, err
	}
	node, err := machineNamed(views.NewNodes(nodes).Nodes, which)
	if err != nil {
		return nil, err
	}
	id := uuid.MustParse(node.ID)
	reply, err := callMeta(ctx, c, metapb.MetaClient.RevokeNode, &metapb.RevokeNodeRequest{Id: id[:], Force: force})
	if err != nil {
		return nil, c.Explain("node "+which, err)
	}
	c.warnOfReusableTokens(ctx)
	return &Revocation{node, uint64(reply.GetRevokedTokens()), views.NewRemovals(&metapb.RemoveServersReply{Servers: reply.GetServers()})}, nil
}

// warnOfReusableTokens names the tokens with which a revoked machine could join again.
func (c *Client) warnOfReusableTokens(ctx context.Context) {
	all, _ := c.Tokens(ctx) // the revocation has succeeded either way
	for _, t := range all {
		if t.Reusable {
			c.notify(Warning, "the host can join again if it has the reusable token %s; revoke that token with revoke-token", t.ID)
		}
	}
}

// machineNamed returns the node with an ID, or the only node with a name that is not revoked.
func machineNamed(all []views.Node, which string) (found views.Node, err error) {
	count, revoked := 0, false
	for _, n := range all {
		if n.ID == which {
			return n, nil
		}
		if n.Machine == which && n.Revoked == nil {
			found, count = n, count+1
		}
		revoked = revoked || n.Machine == which && n.Revoked != nil
	}
	switch {
	case count == 1:
		return found, nil
	case count == 0 && revoked:
		return found, Errorf(NotFound, "node %q is already revoked", which)
	case count == 0:
		return found, Errorf(NotFound, "node %q does not exist; run list-nodes to list the nodes", which)
	}
	return found, Errorf(Invalid,
		"%d nodes are named %s, probably because the host joined more than once; specify an ID from list-nodes, and revoke "+
			"all of them if the host is lost", count, which)
}

// CreateToken returns a token with which one machine can join the cluster, and the token's ID.
// roles is a comma-separated list.
func (c *Client) CreateToken(ctx context.Context, roles string, valid time.Duration) (secret, id string, err error) {
	return c.createToken(ctx, &metapb.CreateTokenRequest{Roles: roles}, valid)
}

// CreateReusableToken is CreateToken for a token with which any number of machines can join, until
// it expires or is revoked.
func (c *Client) CreateReusableToken(ctx context.Context, roles string, valid time.Duration) (secret, id string, err error) {
	return c.createToken(ctx, &metapb.CreateTokenRequest{Roles: roles, Reusable: true}, valid)
}

func (c *Client) createToken(ctx context.Context, request *metapb.CreateTokenRequest, valid time.Duration) (secret, id string, err error) {
	nodes, err := c.listNodes(ctx, "token")
	if err != nil {
		return "", "", err
	}
	token, err := join.NewToken(nodes.Authority)
	if err != nil {
		return "", "", err
	}
	hash := join.Hash(token.Secret[:])
	request.Id, request.Hash, request.Seconds = token.ID[:], hash[:], int64(valid/time.Second)
	_, err = callMeta(ctx, c, metapb.MetaClient.CreateToken, request)
	return token.String(), join.TokenID(token.ID[:]), c.Explain("token", err)
}

// Tokens returns the join tokens that can still be used.
func (c *Client) Tokens(ctx context.Context) ([]views.Token, error) {
	reply, err := callMeta(ctx, c, metapb.MetaClient.ListTokens, &metapb.ListTokensRequest{})
	return views.NewTokens(reply), c.Explain("tokens", err)
}

// RevokeToken revokes a join token, given its ID or the token itself. It returns the ID.
func (c *Client) RevokeToken(ctx context.Context, which string) (string, error) {
	token, err := join.ParseToken(which)
	id := token.ID[:]
	if err != nil {
		if id, err = hex.DecodeString(which); err != nil || len(id) != len(token.ID) {
			// It does not quote the argument, which may be most of a secret.
			return "", Errorf(Invalid, "the argument is not a token or a token ID; run list-tokens to list the IDs")
		}
	}
	_, err = callMeta(ctx, c, metapb.MetaClient.RevokeToken, &metapb.RevokeTokenRequest{Id: id})
	if status.Code(err) == codes.NotFound {
		return join.TokenID(id), Errorf(NotFound, "token %s is unknown, used or already revoked; run list-tokens to list the "+
			"unused tokens", join.TokenID(id))
	}
	return join.TokenID(id), c.Explain("token "+join.TokenID(id), err)
}

// AuthRequired reports whether the cluster answers only machines that have joined.
func (c *Client) AuthRequired(ctx context.Context) (bool, error) {
	reply, err := c.status(ctx, "cluster "+c.config.Cluster, &metapb.StatusRequest{})
	return reply.GetProtection().GetMode() == views.ModeClosed, err
}

// RequireAuth sets whether the cluster answers only machines that have joined. force does so even
// if other machines are using it.
func (c *Client) RequireAuth(ctx context.Context, on, force bool) error {
	request := &metapb.SetProtectionRequest{Mode: views.ModeBoth, Force: force}
	if on {
		request.Mode = views.ModeClosed
	}
	return c.setProtection(ctx, request)
}

// EncryptData sets whether data between machines is encrypted, or only authenticated.
func (c *Client) EncryptData(ctx context.Context, on bool) error {
	return c.setProtection(ctx, &metapb.SetProtectionRequest{Crc: new(!on)})
}

func (c *Client) setProtection(ctx context.Context, request *metapb.SetProtectionRequest) error {
	_, err := callMeta(ctx, c, metapb.MetaClient.SetProtection, request)
	return c.Explain("cluster "+c.config.Cluster, err)
}

// Authority returns the certificate of the cluster's authority, in DER.
func (c *Client) Authority(ctx context.Context) ([]byte, error) {
	reply, err := c.listNodes(ctx, "authority")
	if err == nil && len(reply.GetAuthority()) == 0 {
		err = Errorf(Unavailable, "the cluster has no certificate authority yet; try again shortly")
	}
	return reply.GetAuthority(), err
}

// RotateAuthority starts the change to a new certificate authority. Status shows its progress. It
// refuses while a host has missed the last change, because that host would be locked out.
func (c *Client) RotateAuthority(ctx context.Context) error {
	_, err := callMeta(ctx, c, metapb.MetaClient.RotateAuthority, &metapb.RotateAuthorityRequest{})
	if status.Code(err) == codes.AlreadyExists {
		return reword(err, Exists, "a CA rotation is already in progress; run %q to follow it", "pstorage stat")
	}
	return c.Explain("certificate authority", err)
}
