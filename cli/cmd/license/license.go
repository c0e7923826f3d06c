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
		Long: `Install a license that a provider has signed. Licenses are optional: without one nothing is limited.

KEY is the text of the license, or a short product key that is looked up on the provider's --server.
A license that is in place is only replaced by a newer one of the same provider.`,
		Example: "  pstorage -c pcs1 load-license -f /etc/pcsLicense\n  pstorage -c pcs1 load-license -p 7K2M4Q-X9B3TD-5HWN8C --server licenses.example.com",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVarP(&o.key, "key", "p", "", "the license, or a product `KEY`")
	cmd.Flags().StringVarP(&o.file, "file", "f", "", "`FILE` with the license")
	cmd.Flags().StringVar(&o.server, "server", "", "the provider's `SERVER` for a product key: HOST[:PORT] or a URL")
	cmd.Flags().BoolVar(&o.force, "force", false, "also if it is of another provider, older than the present one, or too small for the data")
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
		return nil, cmdutil.Usagef("give either -p KEY or -f FILE")
	case o.file != "":
		return readLicense(o.file)
	case license.IsText(o.key):
		l, err := license.Parse(o.key)
		return l, admin.LicenseError(err)
	case o.server == "":
		return nil, cmdutil.Usagef("-p: that is not the text of a license; for a product key, name the provider's --server")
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
		Use: "update-license [--server SERVER]", Short: "Get the renewed license from its provider, and install it",
		Long:    "Get the license with the present one's key number from the provider's server, and install it.",
		Example: "  pstorage -c pcs1 update-license\n  pstorage -c pcs1 update-license --server licenses.example.com",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVar(&o.server, "server", "", "the provider's `SERVER`: HOST[:PORT] or a URL (default: the one that the license names)")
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
		Use: "view-license [-f FILE]", Short: "Show the cluster's license, or one in a file",
		Long: `Show the terms and the status of the cluster's license, or of one that is not installed yet.

  ACTIVE    it is installed, and within its terms
  VALID     it can be installed
  GRACED    it is in its grace period, or the data take more than its capacity
  EXPIRED   the grace period is over: no new chunks are made
  INVALID   it is for another cluster, or has not started`,
		Example: "  pstorage -c pcs1 view-license\n  pstorage -c pcs1 view-license -f /etc/pcsLicense",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVarP(&o.file, "file", "f", "", "`FILE` with a license")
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
		Use: "rm-license", Short: "Remove the cluster's license",
		Long:    "Remove the cluster's license. Nothing is limited afterwards. The log of events says who did it.",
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
		return env.Result(l, err, "the cluster has no license: nothing is limited")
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
