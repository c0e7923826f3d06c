package security

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/meta/trust"
)

type requireAuthOptions struct {
	force bool
}

// RequireAuthCommand returns `pstorage require-auth`.
func RequireAuthCommand(env *cmdutil.Env) *cobra.Command {
	var o requireAuthOptions
	cmd := &cobra.Command{
		Use: "require-auth on|off", Short: "Enable or disable host authentication",
		Long: `With "on", metadata servers and chunk servers accept connections only from hosts that have joined
the cluster with auth-node. With "off", they accept any client that can reach them. The cluster
keeps running during the change.

Join all hosts before you enable authentication. The command refuses to enable it while
unauthenticated hosts are using the cluster, because they would be disconnected.`,
		Example: "  pstorage -c pcs1 require-auth on",
		Args:    cmdutil.Exactly("the argument \"on\" or \"off\""), ValidArgs: []string{"on", "off"},
		RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "enable authentication even if that disconnects hosts that have not joined")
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
	answered := map[bool]string{false: "accepts unauthenticated hosts", true: "accepts only hosts that have joined"}
	return env.Print(map[string]bool{"auth_required": on}, "the cluster now %s", answered[on])
}

func parseSwitch(text string) (on bool, err error) {
	if text != "on" && text != "off" {
		return false, cmdutil.Usagef("invalid argument %q: must be on or off", text)
	}
	return text == "on", nil
}

// EncryptDataCommand returns `pstorage encrypt-data`.
func EncryptDataCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "encrypt-data on|off", Short: "Enable or disable encryption of data between hosts",
		Long: `Control whether volume data is encrypted in transit between the cluster's hosts. Encryption is on by
default. Connections to metadata servers remain encrypted regardless of this setting.

With "off", both ends still authenticate, but data is then sent in the clear with checksums. This is
faster, but anyone with access to the network can read and modify the data. Disable encryption only
on an isolated network.`,
		Example: "  pstorage -c pcs1 encrypt-data off",
		Args:    cmdutil.Exactly("the argument \"on\" or \"off\""), ValidArgs: []string{"on", "off"},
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
		Use: "rotate-ca", Short: "Replace the cluster's certificate authority without downtime",
		Long: `Replace the cluster's certificate authority (CA) while the cluster is running. A CA is valid for ten
years, and stat warns you before it expires.

The rotation has three steps: all hosts start trusting the new CA, they obtain certificates from it,
and they stop trusting the old CA. Each step waits for all metadata servers and all running hosts.
The rotation takes a few minutes, and stat shows its progress.

Hosts that are offline catch up when they return. Until they have, or you revoke them, the command
refuses another rotation, which would lock them out.

Browsers and API clients that trust the old CA keep working for 30 days, or until the next rotation.
When stat no longer shows the rotation, give them the new CA, which "console authority" prints.`,
		Example: "  pstorage -c pcs1 rotate-ca",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runRotateCA),
	}
}

func runRotateCA(ctx context.Context, env *cmdutil.Env, _ []string) error {
	err := env.Admin().RotateAuthority(ctx)
	return env.Result(map[string]bool{"begun": true}, err, "CA rotation started; run \"pstorage stat\" to follow its progress\n"+
		"browsers and API clients can trust the old CA for %d more days; give them the new one when the rotation has finished",
		int(trust.TransitionTime.Hours()/24))
}
