package admin

import (
	"context"

	"pstorage/meta/metapb"
)

// SetPassword sets or changes the password with which hosts join the cluster. Hosts that have
// joined keep their access.
func (c *Client) SetPassword(ctx context.Context, password string) error {
	if err := RefuseBlank(password); err != nil {
		return err
	}
	return c.setPassword(ctx, password)
}

// RemovePassword removes the password, so that hosts can join only with tokens.
func (c *Client) RemovePassword(ctx context.Context) error {
	closed, err := c.AuthRequired(ctx)
	if err != nil {
		return err
	}
	if !closed {
		return Errorf(Refused, "cannot remove the password: any host could then add a metadata server; run \"require-auth on\" first")
	}
	return c.setPassword(ctx, "")
}

func (c *Client) setPassword(ctx context.Context, password string) error {
	_, err := callHosts(ctx, c, "set the cluster password", metapb.HostsClient.SetPassword, &metapb.SetPasswordRequest{Password: password})
	return err
}
