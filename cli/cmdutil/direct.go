package cmdutil

import (
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

// WithMeta calls f with a client of the metadata servers.
func (env *Env) WithMeta(cmd *cobra.Command, f func(context.Context, metapb.MetaClient) error) error {
	return env.Admin().Call(cmd.Context(), func(ctx context.Context, conn *admin.Conn) error { return f(ctx, conn.Meta) })
}

// WithClient is WithMeta for commands that need other services of the metadata servers.
func (env *Env) WithClient(cmd *cobra.Command, f func(context.Context, *client.Client) error) error {
	return env.Admin().Call(cmd.Context(), func(ctx context.Context, conn *admin.Conn) error {
		if conn.Client == nil {
			return errors.ErrUnsupported
		}
		return f(ctx, conn.Client)
	})
}

// Connect returns a client of the metadata servers.
func (env *Env) Connect() (metapb.MetaClient, io.Closer, error) {
	conn, err := env.Admin().Conn()
	if err != nil {
		return nil, nil, err
	}
	return conn.Meta, io.NopCloser(nil), nil
}

// Explain converts an error of the metadata servers.
func (env *Env) Explain(what string, err error) error { return env.Admin().Explain(what, err) }

// NewClient returns the client of the metadata servers.
func (env *Env) NewClient() (*client.Client, error) {
	conn, err := env.Admin().Conn()
	if err != nil {
		return nil, err
	}
	return conn.Client, nil
}
