package console

import (
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"pstorage/admin/console/view"
	"pstorage/admin/views"
)

const subsystem = "nqn.2014-04.com.pstorage:san"

func TestPagesFollowTheProtocolOfATarget(t *testing.T) {
	now := &picture{Status: &views.Status{}, Taken: time.Now()}
	now.Volumes = view.NewVolumes([]views.Volume{{Name: "db"}}, now.Status)
	now.Targets = []views.Target{{IQN: "iqn.2014-04.com.pstorage:nqn.2020-01.old"}, {IQN: subsystem, Account: "in", Mutual: "out",
		Portals: []views.Portal{{Address: "192.0.2.1:4420"}}, LUNs: []views.LUN{{Number: 1, Volume: "db"}}}}
	c := &Console{config: Config{Logger: slog.Default()}}
	for _, test := range []struct {
		serve               func(*page)
		query, want, absent string
	}{
		{c.targets, "q=san", "<td>NVMe/TCP</td>", ">iSCSI targets<"},
		{c.targets, "q=nvme/tcp", subsystem, "nqn.2020-01.old"},
		{c.target, "name=" + subsystem, "pstorage nvme list -t " + subsystem, "iSCSI"},
		{c.target, "name=nqn.2020-01.old", "pstorage iscsi list -t iqn.", "NVMe"},
		{c.volume, "name=db&tab=connect", "DH-HMAC-CHAP secret of account in", "the password of"},
		{c.target, "name=" + subsystem, "Namespace 1", "LUN"},
		{c.target, "name=" + subsystem, "Allowed hosts", "nitiator"},
		{c.volume, "name=db&tab=connect", "The subsystem is not running", "dhchap"},
		{c.line, "target=" + subsystem + "&lun=1", "pstorage nvme ns-del -t " + subsystem, "iscsi"},
		{c.line, "target=nqn.2020-01.Old&lun=1", "pstorage iscsi lun-del -t iqn.2014-04.com.pstorage:nqn.2020-01.old", "nvme"},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/?"+test.query, nil)
		r.SetPathValue("id", "delete-lun")
		p := c.newPage(w, r)
		p.Picture = now
		test.serve(p)
		if got := w.Body.String(); !strings.Contains(got, test.want) || strings.Contains(got, test.absent) {
			t.Errorf("%s: want %q and no %q in\n%s", test.query, test.want, test.absent, got)
		}
	}
}
