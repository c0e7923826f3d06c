package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"pstorage/admin/views"
	"pstorage/meta/license"
	"pstorage/meta/metapb"
)

// providerTimeout is how long the server of a license's provider may take.
const providerTimeout = 30 * time.Second

// Licensing is a license as it applies to a cluster.
type Licensing struct {
	HWID    string         `json:"hwid"`    // by which licenses name the cluster
	License *views.License `json:"license"` // nil: there is none
	text    string
}

func newLicensing(m *metapb.License) Licensing {
	return Licensing{m.GetHwid(), views.NewLicense(m), m.GetText()}
}

// License returns the cluster's license.
func (c *Client) License(ctx context.Context) (Licensing, error) { return c.license(ctx, nil) }

// JudgeLicense returns a license as it would apply if it were installed.
func (c *Client) JudgeLicense(ctx context.Context, l *license.License) (Licensing, error) {
	present, err := c.License(ctx)
	if err != nil || l.Text == present.text {
		return present, err
	}
	state, why := l.Status(license.Use{HWID: present.HWID, Now: time.Now()})
	if state == license.Active {
		state = license.Valid
	}
	return newLicensing(&metapb.License{Hwid: present.HWID, Text: l.Text, Status: string(state), Reason: why}), nil
}

// InstallLicense installs a license. force accepts one that is from another provider, older than
// the present one, or too small for the data.
func (c *Client) InstallLicense(ctx context.Context, l *license.License, force bool) (Licensing, error) {
	if l == nil || l.Text == "" {
		return Licensing{}, Errorf(Invalid, "the license is empty")
	}
	return c.license(ctx, &metapb.SetLicenseRequest{Text: l.Text, Force: force})
}

// UpdateLicense installs the provider's current license with the same key number, and reports
// whether that is a new one. server replaces the server that the license names.
func (c *Client) UpdateLicense(ctx context.Context, server string) (l Licensing, renewed bool, err error) {
	if l, err = c.License(ctx); err != nil {
		return l, false, err
	}
	if l.License == nil {
		return l, false, Errorf(NotFound, "the cluster has no license to update; install one with load-license")
	}
	if server = cmp.Or(server, l.License.Server); server == "" {
		return l, false, Errorf(Invalid, "license %s does not specify a license server; use --server", l.License.KeyNumber)
	}
	next, err := FetchLicense(ctx, server, l.License.KeyNumber)
	if err != nil || next.Text == l.text {
		return l, false, err
	}
	l, err = c.InstallLicense(ctx, next, false)
	return l, err == nil, err
}

// RemoveLicense removes the cluster's license, if it has one.
func (c *Client) RemoveLicense(ctx context.Context) (Licensing, error) {
	if present, err := c.License(ctx); err != nil || present.text == "" {
		return present, err
	}
	return c.license(ctx, &metapb.SetLicenseRequest{})
}

// license sets the license, or only reads it if set is nil.
func (c *Client) license(ctx context.Context, set *metapb.SetLicenseRequest) (Licensing, error) {
	var reply *metapb.License
	err := c.do(ctx, "license", func(ctx context.Context, conn *Conn) (err error) {
		if licenses := metapb.NewLicensesClient(conn.Client); set == nil {
			reply, err = licenses.GetLicense(ctx, &metapb.GetLicenseRequest{})
		} else {
			reply, err = licenses.SetLicense(ctx, set)
		}
		return err
	})
	return newLicensing(reply), err
}

// FetchLicense gets the license for a product key or key number from its provider's server.
func FetchLicense(ctx context.Context, server, key string) (*license.License, error) {
	ctx, cancel := context.WithTimeout(ctx, providerTimeout)
	defer cancel()
	l, err := license.Fetch(ctx, server, key)
	if err != nil {
		return nil, LicenseError(fmt.Errorf("contact the license server: %w", err))
	}
	return l, nil
}

// LicenseError gives an error of package license its code.
func LicenseError(err error) error {
	switch {
	case errors.Is(err, license.ErrMalformed), errors.Is(err, license.ErrAddress):
		return &Error{Invalid, err}
	case errors.Is(err, license.ErrUnknown):
		return &Error{NotFound, err}
	}
	return err
}
