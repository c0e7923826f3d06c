package console

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
)

type testServer struct {
	Server
	cluster *admintest.Cluster
}

func (testServer) Networks() (none networks.Texts) { return none }

func (s testServer) Connect(_ string, options ...client.Option) (*client.Client, error) {
	return client.New(s.cluster.MDS(), options...)
}

// failingStatus fails only the status call, and only while *err is set.
type failingStatus struct {
	metapb.MetaClient
	err *error
}

func (f failingStatus) Status(ctx context.Context, in *metapb.StatusRequest, o ...grpc.CallOption) (*metapb.StatusReply, error) {
	if *f.err != nil {
		return nil, *f.err
	}
	return f.MetaClient.Status(ctx, in, o...)
}

func TestAnOldStatusIsNotShownAsCurrent(t *testing.T) {
	var failure error
	cluster := admintest.Start(t, 1)
	w := newWatcher(cluster.NewClient(func(c *admin.Conn) { c.Meta = failingStatus{c.Meta, &failure} }),
		Config{Server: testServer{cluster: cluster}, Admin: admin.Config{Root: t.TempDir()}})
	check := func(when string, stale bool) {
		t.Helper()
		c, out := &Console{config: Config{Logger: slog.Default()}}, httptest.NewRecorder()
		p := c.newPage(out, httptest.NewRequest(http.MethodGet, "/", nil))
		p.Picture = w.now.Load()
		c.overview(p)
		html := out.Body.String()
		if strings.Contains(html, "The cluster status is out of date") != stale || strings.Contains(html, `class="headline`) == stale ||
			stale && !strings.Contains(html, `Cluster status: </span><span class="state plain">unknown<`) {
			t.Errorf("%s, stale should be %v:\n%s", when, stale, html)
		}
	}
	w.refresh(t.Context(), false)
	check("at first", false)

	failure = errors.New("no status")
	w.refresh(t.Context(), false)
	check("after a failure", true)

	failure = nil
	w.refresh(t.Context(), false)
	check("after the recovery", false)

	old := *w.now.Load()
	old.Taken = old.Taken.Add(-2 * staleAfter)
	w.now.Store(&old)
	check("after an idle period", true)
}
