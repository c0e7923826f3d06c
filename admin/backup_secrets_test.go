package admin_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/report"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

func TestARepositoryKeepsItsSecretsIfTheNewOnesFailOnAFrontEnd(t *testing.T) {
	c := admintest.Start(t, 0)
	c.Register("nas", "right")
	conn, err := c.Admin.Conn()
	if err != nil {
		t.Fatal(err)
	}
	attending := make(chan struct{}, 1)
	front := report.NewProcess("targetd", "", "test", &report.Recent{}, nil)
	front.Daemon.TakesOrders = true
	front.Obey = func(ctx context.Context, o *metapb.DaemonOrder) error {
		if changed := o.GetOpenRepository(); changed.Repository.AppendOnly {
			changed.Repository.Location += "/not-mounted-here"
		}
		return c.Admin.TryRegistration(ctx, o.GetOpenRepository())
	}
	front.AddFindings(func(*metapb.Vitals) { retry.Wake(attending) })
	front.Attend(conn.Client, slog.New(slog.DiscardHandler))
	defer front.Leave(true)
	<-attending

	r, err := c.Admin.Registration(t.Context(), "nas")
	if err != nil {
		t.Fatal(err)
	}
	fails := *r
	fails.AppendOnly = true
	if _, err := c.Admin.Register(t.Context(), fails); admin.CodeOf(err) != admin.Refused || !strings.Contains(err.Error(), "fail on a front end") {
		t.Errorf("got %v", err)
	}
	if _, err := c.Admin.Register(t.Context(), *r); err != nil { // its revision is still the present one
		t.Error(err)
	}
	if _, err := c.Admin.Register(t.Context(), admin.Registration{RepositoryOptions: r.RepositoryOptions}); admin.CodeOf(err) != admin.Exists {
		t.Errorf("adding the name again: %v", err)
	}
}
