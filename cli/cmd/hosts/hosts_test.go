package hosts_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/eventually"
)

func TestAHostIsServicedAndRemoved(t *testing.T) {
	effort.Slow(t)
	s := clitest.OnCluster(t, 2)
	expect := func(code int, text string, args ...string) {
		t.Helper()
		if r := s.Run("", args...); r.Code != code || !strings.Contains(r.Out+r.Err, text) {
			t.Fatalf("%q: got %+v, want exit code %d and %q", args, r, code, text)
		}
	}
	var hosts []views.HostStatus
	eventually.Succeeds(t, 10*time.Second, func() error {
		hosts = nil
		err := json.Unmarshal([]byte(s.Must("--json", "host", "list").Out), &hosts)
		hosts = slices.DeleteFunc(hosts, func(h views.HostStatus) bool { return len(h.Select("csd", "up")) != 1 })
		if err == nil && len(hosts) != 2 {
			err = fmt.Errorf("got %+v", hosts)
		}
		return err
	})
	a, b := hosts[0].Name, hosts[1].Name
	expect(cmdutil.ExitUsage, "on or off", "host", "maintenance", a, "maybe")
	expect(0, "start the maintenance", "host", "maintenance", b, "on", "--dry-run")
	expect(0, "can be shut down", "host", "maintenance", a, "on")
	expect(0, "can be shut down", "host", "maintenance", a, "on")
	expect(0, "is in maintenance", "stat")
	expect(cmdutil.ExitRefused, "host "+a+" is in maintenance", "host", "maintenance", b, "on")
	expect(0, "is in service", "host", "maintenance", a, "off")
	expect(cmdutil.ExitRefused, "cannot be undone", "host", "remove", b)
	expect(0, "was removed", "host", "remove", b, "-y")
	removed := s.Cluster.ServerOf(uint32(hosts[1].Select("csd")[0].ID))
	if err := s.Cluster.StopServer(removed); !errors.Is(err, cs.ErrRemoved) {
		t.Errorf("the chunk server has not learned of its removal: %v", err)
	}
	expect(cmdutil.ExitNotFound, "host list", "host", "remove", "nobody", "-y")
	eventually.Succeeds(t, 10*time.Second, func() error { // events are committed in batches
		if r := s.Run("", "host", "remove", b, "-y"); r.Code != 0 || !strings.Contains(r.Out, "already removed") {
			return fmt.Errorf("got %+v", r)
		}
		return nil
	})
}
