package cli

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
	"pstorage/cli/print"
	"pstorage/meta/license"
	"pstorage/meta/metapb"
)

// fetchTime is how long a provider's server may take.
const fetchTime = 30 * time.Second

func (a *app) loadLicenseCommand() *cobra.Command {
	var key, file, server string
	var force bool
	cmd := &cobra.Command{
		Use: "load-license -p KEY | -f FILE", Short: "Install a license",
		Long: `Install a license that a provider has signed. Licenses are optional: without one nothing is limited.

KEY is the text of the license, or a short product key that is looked up on the provider's --server.
A license that is in place is only replaced by a newer one of the same provider.`,
		Example: "  pstorage -c pcs1 load-license -f /etc/pcsLicense\n  pstorage -c pcs1 load-license -p 7K2M4Q-X9B3TD-5HWN8C --server licenses.example.com",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var l *license.License
			var err error
			switch {
			case (key == "") == (file == ""):
				return usagef("give either -p KEY or -f FILE")
			case file != "":
				l, err = readLicense(file)
			case license.IsText(key):
				l, err = license.Parse(key)
			case server == "":
				return usagef("-p: that is not the text of a license; for a product key, name the provider's --server")
			default:
				l, err = fetchLicense(cmd.Context(), server, key)
			}
			if err != nil {
				return licenseError(err)
			}
			return a.setLicense(cmd.Context(), &metapb.SetLicenseRequest{Text: l.Text, Force: force})
		},
	}
	cmd.Flags().StringVarP(&key, "key", "p", "", "the license, or a product `KEY`")
	cmd.Flags().StringVarP(&file, "file", "f", "", "`FILE` with the license")
	cmd.Flags().StringVar(&server, "server", "", "the provider's `SERVER` for a product key: HOST[:PORT] or a URL")
	cmd.Flags().BoolVar(&force, "force", false, "also if it is of another provider, older than the present one, or too small for the data")
	return cmd
}

func (a *app) updateLicenseCommand() *cobra.Command {
	var server string
	cmd := &cobra.Command{
		Use: "update-license [--server SERVER]", Short: "Get the renewed license from its provider, and install it",
		Long:    "Get the license with the present one's key number from the provider's server, and install it.",
		Example: "  pstorage -c pcs1 update-license\n  pstorage -c pcs1 update-license --server licenses.example.com",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			reply, err := a.getLicense(cmd.Context())
			if err != nil {
				return err
			}
			present := views.NewLicense(reply)
			if present == nil {
				return coded(exitNotFound, errors.New("the cluster has no license to update: load-license installs one"))
			}
			if server = cmp.Or(server, present.Server); server == "" {
				return usagef("license %s names no server: give --server", present.KeyNumber)
			}
			next, err := fetchLicense(cmd.Context(), server, present.KeyNumber)
			if err != nil {
				return licenseError(err)
			}
			if next.Text == reply.Text {
				a.say("the provider has no newer license")
				return a.showLicenseLine(reply)
			}
			return a.setLicense(cmd.Context(), &metapb.SetLicenseRequest{Text: next.Text})
		},
	}
	cmd.Flags().StringVar(&server, "server", "", "the provider's `SERVER`: HOST[:PORT] or a URL (default: the one that the license names)")
	return cmd
}

func (a *app) viewLicenseCommand() *cobra.Command {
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
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			reply, err := a.getLicense(cmd.Context())
			if err == nil && file != "" {
				reply, err = offeredLicense(file, reply)
			}
			if err != nil {
				return err
			}
			view := newLicenseView(reply)
			return a.show(view, func(w io.Writer) error { return print.LicenseText(w, view.HWID, view.License) })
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

func (a *app) removeLicenseCommand() *cobra.Command {
	return &cobra.Command{
		Use: "rm-license", Short: "Remove the cluster's license",
		Long:    "Remove the cluster's license. Nothing is limited afterwards. The log of events says who did it.",
		Example: "  pstorage -c pcs1 rm-license", Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			present, err := a.getLicense(cmd.Context())
			if err != nil {
				return err
			}
			if present.Text == "" {
				return a.showLicenseLine(present)
			}
			return a.setLicense(cmd.Context(), &metapb.SetLicenseRequest{})
		},
	}
}

// licenseView is what the commands for licenses show.
type licenseView struct {
	HWID    string         `json:"hwid"`
	License *views.License `json:"license"` // null: there is none
}

func newLicenseView(m *metapb.License) licenseView { return licenseView{m.Hwid, views.NewLicense(m)} }

func (a *app) showLicenseLine(m *metapb.License) error {
	view := newLicenseView(m)
	return a.show(view, func(w io.Writer) error {
		line := "the cluster has no license: nothing is limited"
		if view.License != nil {
			line = view.License.Line()
		}
		_, err := fmt.Fprintln(w, line)
		return err
	})
}

// showHWID is stat --license-hwid.
func (a *app) showHWID(ctx context.Context) error {
	reply, err := a.getLicense(ctx)
	if err != nil {
		return err
	}
	return a.show(map[string]string{"hwid": reply.Hwid}, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, reply.Hwid)
		return err
	})
}

func (a *app) getLicense(ctx context.Context) (*metapb.License, error) {
	return a.askLicenses(ctx, func(ctx context.Context, c metapb.LicensesClient) (*metapb.License, error) {
		return c.GetLicense(ctx, &metapb.GetLicenseRequest{})
	})
}

func (a *app) setLicense(ctx context.Context, request *metapb.SetLicenseRequest) error {
	reply, err := a.askLicenses(ctx, func(ctx context.Context, c metapb.LicensesClient) (*metapb.License, error) {
		return c.SetLicense(ctx, request)
	})
	if err != nil {
		return err
	}
	return a.showLicenseLine(reply)
}

func (a *app) askLicenses(ctx context.Context, ask func(context.Context, metapb.LicensesClient) (*metapb.License, error)) (*metapb.License, error) {
	meta, err := a.newClient()
	if err != nil {
		return nil, err
	}
	defer meta.Close()
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	reply, err := ask(ctx, metapb.NewLicensesClient(meta))
	if status.Code(err) == codes.Unimplemented {
		return nil, errors.New("the metadata servers are of a version that knows no licenses")
	}
	return reply, a.explain("license", err)
}

func readLicense(path string) (*license.License, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, coded(exitUsage, err)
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
		return coded(exitUsage, err)
	case errors.Is(err, license.ErrUnknown):
		return coded(exitNotFound, err)
	}
	return err
}
