package admin

import (
	"bytes"
	"context"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/trust/join"
)

// wrappingLevel is the metadata level that stores the wrapping keys of tokens.
const wrappingLevel = 13

// CreateWrappingToken is CreateReusableToken for a token that is passed on together with an
// encrypted secret. The cluster hands out the key to that secret only while the token is valid, and
// never sees the secret.
func (c *Client) CreateWrappingToken(ctx context.Context, roles string, valid time.Duration, key []byte) (secret, id string, err error) {
	if err := c.requireLevel(ctx, wrappingLevel, "a token that carries the disk key"); err != nil {
		return "", "", err
	}
	return c.createToken(ctx, &metapb.CreateTokenRequest{Roles: roles, Reusable: true, WrappingKey: key}, valid)
}

// WrappingKey returns the key that was given to CreateWrappingToken.
func (c *Client) WrappingKey(ctx context.Context, token []byte) ([]byte, error) {
	reply, err := callMeta(ctx, c, metapb.MetaClient.ListTokens, &metapb.ListTokensRequest{})
	if err != nil {
		return nil, c.Explain("tokens", err)
	}
	for _, t := range reply.GetTokens() {
		if bytes.Equal(t.GetId(), token) && len(t.GetWrappingKey()) > 0 {
			return t.GetWrappingKey(), nil
		}
	}
	return nil, Errorf(Refused, `token %s has expired or was revoked; create a new one with "pstorage make-token --host"`, join.TokenID(token))
}
