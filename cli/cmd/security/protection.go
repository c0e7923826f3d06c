package security

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

func RequireAuthCommand(env *cmdutil.Env) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use: "require-auth on|off", Short: "Answer only machines that have joined the cluster, or everybody",
		Long: `Have metadata servers and chunk servers answer only machines that have joined the cluster (auth-node), which prove who they are; off: anybody who reaches them.

A cluster goes on while this changes. First let all of its machines join: this is refused while others use the cluster, as they would be cut off.`,
		Example: "  pstorage -c pcs1 require-auth on",
		Args:    cmdutil.Exactly("on or off"), ValidArgs: []string{"on", "off"},
		RunE: func(cmd *cobra.Command, args []string) error {
			modes := map[string]uint32{"off": views.ModeBoth, "on": views.ModeClosed}
			mode, ok := modes[args[0]]
			if !ok {
				return cmdutil.Usagef("%q is neither on nor off", args[0])
			}
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				if _, err := meta.SetProtection(ctx, &metapb.SetProtectionRequest{Mode: mode, Force: force}); err != nil {
					return env.Explain("cluster "+env.Cluster, err)
				}
				return env.Show(map[string]bool{"auth_required": mode == views.ModeClosed}, func(w io.Writer) error {
					answered := map[uint32]string{views.ModeBoth: "everybody", views.ModeClosed: "only machines that have joined"}
					_, err := fmt.Fprintf(w, "the cluster answers %s\n", answered[mode])
					return err
				})
			})
		},
	}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "although machines that have not joined are cut off")
	return cmd
}

func EncryptDataCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "encrypt-data on|off", Short: "Encrypt data between machines of the cluster, or only make sure who sends them",
		Long: `Encrypt data on their way between machines of the cluster (on, the default). Off: both sides still prove who they are, then data go as they are, with checksums.

That is faster, and for a network that nobody else can reach: whoever is on it can read the data, and change them. Connections to metadata servers are encrypted in any case.`,
		Example: "  pstorage -c pcs1 encrypt-data off",
		Args:    cmdutil.Exactly("on or off"), ValidArgs: []string{"on", "off"},
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] != "on" && args[0] != "off" {
				return cmdutil.Usagef("%q is neither on nor off", args[0])
			}
			crc := args[0] == "off"
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				if _, err := meta.SetProtection(ctx, &metapb.SetProtectionRequest{Crc: &crc}); err != nil {
					return env.Explain("cluster "+env.Cluster, err)
				}
				return env.Show(map[string]bool{"data_encrypted": !crc}, func(w io.Writer) error {
					_, err := fmt.Fprintln(w, views.DataProtection(crc))
					return err
				})
			})
		},
	}
}

func RotateCACommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "rotate-ca", Short: "Give the cluster a new certificate authority, while it runs",
		Long: `Give the cluster a new certificate authority, while it runs. An authority is valid for ten years; stat says when it is time.

First all machines learn to accept the new one, then they get certificates of it, and at last they accept no others. Each step waits for all machines that are up, and for all
metadata servers; that takes some minutes, and stat shows it. Machines that are off follow when they come back, unless the authority has changed twice meanwhile: those join again.`,
		Example: "  pstorage -c pcs1 rotate-ca",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				if _, err := meta.RotateAuthority(ctx, &metapb.RotateAuthorityRequest{}); err != nil {
					return env.Explain("certificate authority", err)
				}
				return env.Show(map[string]bool{"begun": true}, func(w io.Writer) error {
					_, err := fmt.Fprintln(w, "the cluster changes to a new certificate authority: stat shows how far it is")
					return err
				})
			})
		},
	}
}
