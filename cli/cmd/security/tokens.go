package security

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/metapb"
	"pstorage/meta/trust/join"
)

func MakeTokenCommand(env *cmdutil.Env) *cobra.Command {
	var roles string
	var valid time.Duration
	cmd := &cobra.Command{
		Use: "make-token", Short: "Make a token with which one machine can join the cluster",
		Long: `Make a token with which one machine can join the cluster (auth-node --token-file), once, and write it to standard output.
Whoever has it can join: hand it on like a password.`,
		Example: "  pstorage -c pcs1 make-token --roles client --valid 2h >token",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				return makeToken(ctx, env, meta, roles, valid)
			})
		},
	}
	cmd.Flags().StringVar(&roles, "roles", "client", "comma-separated `ROLE`s of the machine (metadata, chunks, client, admin, viewer)")
	cmd.Flags().DurationVar(&valid, "valid", 24*time.Hour, "for how long it can be used, at most 720h")
	return cmd
}

func makeToken(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, roles string, valid time.Duration) error {
	reply, err := meta.ListNodes(ctx, &metapb.ListNodesRequest{})
	if err != nil {
		return env.Explain("token", err)
	}
	token, err := join.NewToken(reply.Authority)
	if err != nil {
		return err
	}
	hash := join.Hash(token.Secret[:])
	_, err = meta.CreateToken(ctx, &metapb.CreateTokenRequest{Id: token.ID[:], Hash: hash[:], Roles: roles, Seconds: int64(valid / time.Second)})
	if err != nil {
		return env.Explain("token", err)
	}
	return env.Show(map[string]string{"token": token.String(), "id": join.TokenID(token.ID[:])}, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, token)
		return err
	})
}

func ListTokensCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list-tokens", Short: "List the tokens with which a machine can still join",
		Long:    "List the tokens that are unused and have not expired, with their roles and issuers.\nThe cluster does not store their secrets.",
		Example: "  pstorage -c pcs1 list-tokens",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				reply, err := meta.ListTokens(ctx, &metapb.ListTokensRequest{})
				if err != nil {
					return env.Explain("tokens", err)
				}
				view := views.NewTokens(reply)
				return env.Show(view, func(w io.Writer) error { return print.TokenTable(w, view) })
			})
		},
	}
}

func RevokeTokenCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "revoke-token ID", Short: "Revoke an unused token",
		Long:    "Revoke an unused token, given its ID (list-tokens) or the token itself.\nA machine that has already joined with it stays: revoke that with revoke-node.",
		Example: "  pstorage -c pcs1 revoke-token 5f0c9a1e77d2b340",
		Args:    cmdutil.Exactly("ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseTokenID(args[0])
			if err != nil {
				return err
			}
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				_, err := meta.RevokeToken(ctx, &metapb.RevokeTokenRequest{Id: id})
				if status.Code(err) == codes.NotFound {
					return cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("token %s is unknown, used or already revoked: list-tokens shows the unused ones", join.TokenID(id)))
				}
				if err != nil {
					return env.Explain("token "+join.TokenID(id), err)
				}
				return env.Show(map[string]string{"id": join.TokenID(id)}, func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "token %s is revoked\n", join.TokenID(id))
					return err
				})
			})
		},
	}
}

// parseTokenID does not quote a bad argument, which may be most of a secret.
func parseTokenID(text string) ([]byte, error) {
	token, err := join.ParseToken(text)
	if err == nil {
		return token.ID[:], nil
	}
	id, err := hex.DecodeString(text)
	if err != nil || len(id) != len(token.ID) {
		return nil, cmdutil.Usagef("the argument is neither a token nor a token's ID: list-tokens shows the IDs")
	}
	return id, nil
}
