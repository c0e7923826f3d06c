package license

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/license"
	"pstorage/meta/metapb"
)

// fetchTime is how long a provider's server may take.
const fetchTime = 30 * time.Second

func LoadCommand(env *cmdutil.Env) *cobra.Command {
	var key, file, server string
	var force bool
	cmd := &cobra.Command{
		Use: "load-license -p KEY | -f FILE", Short: "Install a license",
		Long: `Install a license that a provider has signed. Licenses are optional: without one nothing is limited.

KEY is the text of the license, or a short product key that is looked up on the provider's --server.
A license that is in place is only replaced by a newer one of the same provider.`,
		Example: "  pstorage -c pcs1 load-license -f /etc/pcsLicense\n  pstorage -c pcs1 load-license -p 7K2M4Q-X9B3TD-5HWN8C --server licenses.example.com",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var l *license.License
			var err error
			switch {
			case (key == "") == (file == ""):
				return cmdutil.Usagef("give either -p KEY or -f FILE")
			case file != "":
				l, err = readLicense(file)
			case license.IsText(key):
				l, err = license.Parse(key)
			case server == "":
				return cmdutil.Usagef("-p: that is not the text of a license; for a product key, name the provider's --server")
			default:
				l, err = fetchLicense(cmd.Context(), server, key)
			}
			if err != nil {
				return licenseError(err)
			}
			return setLicense(cmd.Context(), env, &metapb.SetLicenseRequest{Text: l.Text, Force: force})
		},
	}
	cmd.Flags().StringVarP(&key, "key", "p", "", "the license, or a product `KEY`")
	cmd.Flags().StringVarP(&file, "file", "f", "", "`FILE` with the license")
	cmd.Flags().StringVar(&server, "server", "", "the provider's `SERVER` for a product key: HOST[:PORT] or a URL")
	cmd.Flags().BoolVar(&force, "force", false, "also if it is of another provider, older than the present one, or too small for the data")
	return cmd
}

func UpdateCommand(env *cmdutil.Env) *cobra.Command {
	var server string
	cmd := &cobra.Command{
		Use: "update-license [--server SERVER]", Short: "Get the renewed license from its provider, and install it",
		Long:    "Get the license with the present one's key number from the provider's server, and install it.",
		Example: "  pstorage -c pcs1 update-license\n  pstorage -c pcs1 update-license --server licenses.example.com",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			reply, err := getLicense(cmd.Context(), env)
			if err != nil {
				return err
			}
			present := views.NewLicense(reply)
			if present == nil {
				return cmdutil.Coded(cmdutil.ExitNotFound, errors.New("the cluster has no license to update: load-license installs one"))
			}
			if server = cmp.Or(server, present.Server); server == "" {
				return cmdutil.Usagef("license %s names no server: give --server", present.KeyNumber)
			}
			next, err := fetchLicense(cmd.Context(), server, present.KeyNumber)
			if err != nil {
				return licenseError(err)
			}
			if next.Text == reply.Text {
				env.Say("the provider has no newer license")
				return showLicenseLine(env, reply)
			}
			return setLicense(cmd.Context(), env, &metapb.SetLicenseRequest{Text: next.Text})
		},
	}
	cmd.Flags().StringVar(&server, "server", "", "the provider's `SERVER`: HOST[:PORT] or a URL (default: the one that the license names)")
	return cmd
}

func ViewCommand(env *cmdutil.Env) *cobra.Command {
	var file string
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
		RunE: func(cmd *cobra.Command, _ []string) error {
			reply, err := getLicense(cmd.Context(), env)
			if err == nil && file != "" {
				reply, err = offeredLicense(file, reply)
			}
			if err != nil {
				return err
			}
			view := newLicenseView(reply)
			return env.Show(view, func(w io.Writer) error { return print.LicenseText(w, view.HWID, view.License) })
		},
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", "`FILE` with a license")
	return cmd
}

// offeredLicense describes the license in a file, as it would be in the cluster.
func offeredLicense(file string, present *metapb.License) (*metapb.License, error) {
	l, err := readLicense(file)
	if err != nil {
		return nil, licenseError(err)
	}
	if l.Text == present.Text {
		return present, nil
	}
	state, why := l.Status(license.Use{HWID: present.Hwid, Now: time.Now()})
	if state == license.Active {
		state = license.Valid
	}
	return &metapb.License{Hwid: present.Hwid, Text: l.Text, Status: string(state), Reason: why}, nil
}

func RemoveCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "rm-license", Short: "Remove the cluster's license",
		Long:    "Remove the cluster's license. Nothing is limited afterwards. The log of events says who did it.",
		Example: "  pstorage -c pcs1 rm-license", Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			present, err := getLicense(cmd.Context(), env)
			if err != nil {
				return err
			}
			if present.Text == "" {
				return showLicenseLine(env, present)
			}
			return setLicense(cmd.Context(), env, &metapb.SetLicenseRequest{})
		},
	}
}

// licenseView is what the commands for licenses show.
type licenseView struct {
	HWID    string         `json:"hwid"`
	License *views.License `json:"license"` // null: there is none
}

func newLicenseView(m *metapb.License) licenseView { return licenseView{m.Hwid, views.NewLicense(m)} }

func showLicenseLine(env *cmdutil.Env, m *metapb.License) error {
	view := newLicenseView(m)
	return env.Show(view, func(w io.Writer) error {
		line := "the cluster has no license: nothing is limited"
		if view.License != nil {
			line = view.License.Line()
		}
		_, err := fmt.Fprintln(w, line)
		return err
	})
}

// ShowHWID is stat --license-hwid.
func ShowHWID(ctx context.Context, env *cmdutil.Env) error {
	reply, err := getLicense(ctx, env)
	if err != nil {
		return err
	}
	return env.Show(map[string]string{"hwid": reply.Hwid}, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, reply.Hwid)
		return err
	})
}

func getLicense(ctx context.Context, env *cmdutil.Env) (*metapb.License, error) {
	return askLicenses(ctx, env, func(ctx context.Context, c metapb.LicensesClient) (*metapb.License, error) {
		return c.GetLicense(ctx, &metapb.GetLicenseRequest{})
	})
}

func setLicense(ctx context.Context, env *cmdutil.Env, request *metapb.SetLicenseRequest) error {
	reply, err := askLicenses(ctx, env, func(ctx context.Context, c metapb.LicensesClient) (*metapb.License, error) {
		return c.SetLicense(ctx, request)
	})
	if err != nil {
		return err
	}
	return showLicenseLine(env, reply)
}

func askLicenses(ctx context.Context, env *cmdutil.Env, ask func(context.Context, metapb.LicensesClient) (*metapb.License, error)) (*metapb.License, error) {
	meta, err := env.NewClient()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	reply, err := ask(ctx, metapb.NewLicensesClient(meta))
	if status.Code(err) == codes.Unimplemented {
		return nil, errors.New("the metadata servers are of a version that knows no licenses")
	}
	return reply, env.Explain("license", err)
}

func readLicense(path string) (*license.License, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	defer file.Close()
	l, err := license.Read(file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return l, nil
}

func fetchLicense(ctx context.Context, server, name string) (*license.License, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTime)
	defer cancel()
	l, err := license.Fetch(ctx, server, name)
	if err != nil {
		return nil, fmt.Errorf("asking the provider: %w", err)
	}
	return l, nil
}

// licenseError gives an error of package license its exit code.
func licenseError(err error) error {
	switch {
	case errors.Is(err, license.ErrMalformed), errors.Is(err, license.ErrAddress):
		return cmdutil.Coded(cmdutil.ExitUsage, err)
	case errors.Is(err, license.ErrUnknown):
		return cmdutil.Coded(cmdutil.ExitNotFound, err)
	}
	return err
}
