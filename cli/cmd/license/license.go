// Package license has the commands load-, update-, view-, rm- and sign-license.
package license

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/license"
)

type loadOptions struct {
	key, file, server string
	force             bool
}

// LoadCommand returns `pstorage load-license`.
func LoadCommand(env *cmdutil.Env) *cobra.Command {
	var o loadOptions
	cmd := &cobra.Command{
		Use: "load-license -p KEY | -f FILE", Short: "Install a license",
		Long: `Install a license signed by a provider. Licenses are optional, and a cluster without one has no
limits.

KEY is either the full license text or a short product key, which is looked up on the provider's
server (--server). Unless you pass --force, an installed license can be replaced only by a newer one
from the same provider.`,
		Example: "  pstorage -c pcs1 load-license -f /etc/pcsLicense\n  pstorage -c pcs1 load-license -p 7K2M4Q-X9B3TD-5HWN8C --server licenses.example.com",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVarP(&o.key, "key", "p", "", "license text or product `KEY`")
	cmd.Flags().StringVarP(&o.file, "file", "f", "", "read the license from `FILE`")
	cmd.Flags().StringVar(&o.server, "server", "", "provider's `SERVER` for looking up a product key, as HOST[:PORT] or a URL")
	cmd.Flags().BoolVar(&o.force, "force", false, "install the license even if it is from another provider, is older than the "+
		"current one, or is too small for the stored data")
	return cmd
}

func (o *loadOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	l, err := o.license(ctx)
	if err != nil {
		return err
	}
	installed, err := env.Admin().InstallLicense(ctx, l, o.force)
	return showLine(env, installed, err)
}

func (o *loadOptions) license(ctx context.Context) (*license.License, error) {
	switch {
	case (o.key == "") == (o.file == ""):
		return nil, cmdutil.Usagef("specify either -p KEY or -f FILE")
	case o.file != "":
		return readLicense(o.file)
	case license.IsText(o.key):
		l, err := license.Parse(o.key)
		return l, admin.LicenseError(err)
	case o.server == "":
		return nil, cmdutil.Usagef("the value of -p is not a license text; to look up a product key, specify the provider's server with --server")
	}
	return admin.FetchLicense(ctx, o.server, o.key)
}

type updateOptions struct {
	server string
}

// UpdateCommand returns `pstorage update-license`.
func UpdateCommand(env *cmdutil.Env) *cobra.Command {
	var o updateOptions
	cmd := &cobra.Command{
		Use: "update-license [--server SERVER]", Short: "Download and install a renewed license",
		Long: `Download the latest license with the installed license's key number from the provider's server, and
install it. If the provider has no newer license, nothing changes.`,
		Example: "  pstorage -c pcs1 update-license\n  pstorage -c pcs1 update-license --server licenses.example.com",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVar(&o.server, "server", "", "provider's `SERVER`, as HOST[:PORT] or a URL (default: the one named in the license)")
	return cmd
}

func (o *updateOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	l, renewed, err := env.Admin().UpdateLicense(ctx, o.server)
	if err == nil && !renewed {
		env.Say("the provider has no newer license")
	}
	return showLine(env, l, err)
}

type viewOptions struct {
	file string
}

// ViewCommand returns `pstorage view-license`.
func ViewCommand(env *cmdutil.Env) *cobra.Command {
	var o viewOptions
	cmd := &cobra.Command{
		Use: "view-license [-f FILE]", Short: "Show the installed license or a license file",
		Long: `Show the terms and status of the installed license. With -f, check a license file against the
cluster without installing it. The status is one of the following:

  ACTIVE    The license is installed, and the cluster is within its terms.
  VALID     The license can be installed.
  GRACED    The license is in its grace period, or the stored data exceeds its capacity.
  EXPIRED   The grace period has ended, so no new chunks can be allocated.
  INVALID   The license is for another cluster or is not yet valid.`,
		Example: "  pstorage -c pcs1 view-license\n  pstorage -c pcs1 view-license -f /etc/pcsLicense",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVarP(&o.file, "file", "f", "", "show the license in `FILE`")
	return cmd
}

func (o *viewOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	view, err := env.Admin().License(ctx)
	if err == nil && o.file != "" {
		var offered *license.License
		if offered, err = readLicense(o.file); err == nil {
			view, err = env.Admin().JudgeLicense(ctx, offered)
		}
	}
	if err != nil {
		return err
	}
	return env.Show(view, func(w io.Writer) error { return print.LicenseText(w, view.HWID, view.License) })
}

// RemoveCommand returns `pstorage rm-license`.
func RemoveCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "rm-license", Short: "Remove the installed license",
		Long: `Remove the installed license, which lifts all license limits. The removal and its origin are
recorded in the event log.`,
		Example: "  pstorage -c pcs1 rm-license", Args: cmdutil.Exactly(),
		RunE: env.RunE(runRemove),
	}
}

func runRemove(ctx context.Context, env *cmdutil.Env, _ []string) error {
	l, err := env.Admin().RemoveLicense(ctx)
	return showLine(env, l, err)
}

func showLine(env *cmdutil.Env, l admin.Licensing, err error) error {
	if l.License == nil {
		return env.Result(l, err, "no license is installed, so no limits apply")
	}
	return env.Result(l, err, "%s", l.License.Line())
}

func readLicense(path string) (*license.License, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	defer file.Close()
	l, err := license.Read(file)
	if err != nil {
		return nil, admin.LicenseError(fmt.Errorf("%s: %w", path, err))
	}
	return l, nil
}
