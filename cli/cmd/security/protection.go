package security

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
)

type requireAuthOptions struct {
	force bool
}

// RequireAuthCommand returns `pstorage require-auth`.
func RequireAuthCommand(env *cmdutil.Env) *cobra.Command {
	var o requireAuthOptions
	cmd := &cobra.Command{
		Use: "require-auth on|off", Short: "Answer only machines that have joined the cluster, or everybody",
		Long: `Have metadata servers and chunk servers answer only machines that have joined the cluster (auth-node), which prove who they are; off: anybody who reaches them.

A cluster goes on while this changes. First let all of its machines join: this is refused while others use the cluster, as they would be cut off.`,
		Example: "  pstorage -c pcs1 require-auth on",
		Args:    cmdutil.Exactly("on or off"), ValidArgs: []string{"on", "off"},
		RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "although machines that have not joined are cut off")
	return cmd
}

func (o *requireAuthOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	on, err := parseSwitch(args[0])
	if err == nil {
		err = env.Admin().RequireAuth(ctx, on, o.force)
	}
	if err != nil {
		return err
	}
	answered := map[bool]string{false: "everybody", true: "only machines that have joined"}
	return env.Print(map[string]bool{"auth_required": on}, "the cluster answers %s", answered[on])
}

func parseSwitch(text string) (on bool, err error) {
	if text != "on" && text != "off" {
		return false, cmdutil.Usagef("%q is neither on nor off", text)
	}
	return text == "on", nil
}

// EncryptDataCommand returns `pstorage encrypt-data`.
func EncryptDataCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "encrypt-data on|off", Short: "Encrypt data between machines of the cluster, or only make sure who sends them",
		Long: `Encrypt data on their way between machines of the cluster (on, the default). Off: both sides still prove who they are, then data go as they are, with checksums.

That is faster, and for a network that nobody else can reach: whoever is on it can read the data, and change them. Connections to metadata servers are encrypted in any case.`,
		Example: "  pstorage -c pcs1 encrypt-data off",
		Args:    cmdutil.Exactly("on or off"), ValidArgs: []string{"on", "off"},
		RunE: env.RunE(runEncryptData),
	}
}

func runEncryptData(ctx context.Context, env *cmdutil.Env, args []string) error {
	on, err := parseSwitch(args[0])
	if err == nil {
		err = env.Admin().EncryptData(ctx, on)
	}
	return env.Result(map[string]bool{"data_encrypted": on}, err, "%s", views.DataProtection(!on))
}

// RotateCACommand returns `pstorage rotate-ca`.
func RotateCACommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "rotate-ca", Short: "Give the cluster a new certificate authority, while it runs",
		Long: `Give the cluster a new certificate authority, while it runs. An authority is valid for ten years; stat says when it is time.

First all machines learn to accept the new one, then they get certificates of it, and at last they accept no others. Each step waits for all machines that are up, and for all
metadata servers; that takes some minutes, and stat shows it. Machines that are off follow when they come back, unless the authority has changed twice meanwhile: those join again.`,
		Example: "  pstorage -c pcs1 rotate-ca",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runRotateCA),
	}
}

func runRotateCA(ctx context.Context, env *cmdutil.Env, _ []string) error {
	err := env.Admin().RotateAuthority(ctx)
	return env.Result(map[string]bool{"begun": true}, err, "the cluster changes to a new certificate authority: stat shows how far it is")
}
