//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

// called renames the host. Its daemon uses the new name after a restart.
func (h *iscsiHost) called(name string) {
	h.t.Helper()
	file := filepath.Join(h.root, "etc/pstorage/host_id")
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		h.t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(name+"\n"), 0o644); err != nil {
		h.t.Fatal(err)
	}
}

// serve starts the host's target daemon.
func (h *iscsiHost) serve() {
	h.t.Helper()
	var err error
	h.daemon, err = cluster.Start(newContext(h.t), "targetd", filepath.Join(h.root, "targetd.log"), []string{"PSTORAGE_ROOT=" + h.root},
		binary, "-c", cluster.Name, "-b", h.mds, "targetd", "--nbd", "", "--iscsi", "")
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() {
		if !h.daemon.Ended() {
			if _, err := h.daemon.Stop(); err != nil {
				h.t.Error(err)
			}
		}
	})
}

// untilWarned waits for a warning in the output of list.
func (h *iscsiHost) untilWarned(want string) {
	h.t.Helper()
	eventually.Succeeds(h.t, time.Minute, func() error {
		if a := h.run("", "list"); !strings.Contains(a.err, want) {
			return fmt.Errorf("list does not warn of %q: %s%s", want, a.out, a.err)
		}
		return nil
	})
}

// A machine is cloned with all files below /var/lib/pstorage, and the clone started while the
// original runs.
func TestAClonedHostTakesNothingFromTheOriginal(t *testing.T) {
	t.Parallel()
	_, here, r := registerTarget(t)
	here.must("lun-add", "-t", iqnMoved, "-l", "1", "-s", "64M")
	here.start(iqnMoved)
	s := r.login(hostName)
	clone := &iscsiHost{t: t, root: t.TempDir(), mds: here.mds}
	if err := os.CopyFS(filepath.Join(clone.root, "var"), os.DirFS(filepath.Join(here.root, "var"))); err != nil {
		t.Fatal(err)
	}
	clone.serve()
	for _, h := range []*iscsiHost{here, clone} {
		h.untilWarned("cannot serve iSCSI targets")
	}
	if a := clone.run("", "stop", "-t", iqnMoved); a.code != 5 {
		t.Errorf("stop on the clone: exit %d, %s%s", a.code, a.out, a.err)
	}
	if _, err := s.DoWhenReady(1, make([]byte, 6), nil, 0); err != nil { // TEST UNIT READY
		t.Errorf("the session of the original: %v", err)
	}
	if _, err := clone.daemon.Stop(); err != nil {
		t.Error(err)
	}
	clone.called("clone")
	if out, err := clone.command("host-id", "--new").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	clone.serve()
	clone.must("create", "-n", "own", "-a", portal(t, "127.0.0.9"))
	clone.start("own")
	here.until("Status:      running\n", "list", "-t", iqnMoved)
	if _, err := s.DoWhenReady(1, make([]byte, 6), nil, 0); err != nil {
		t.Errorf("the session of the original: %v", err)
	}
}

func TestARenamedHostServesItsTargets(t *testing.T) {
	t.Parallel()
	c, here, r := registerTarget(t)
	here.must("lun-add", "-t", iqnMoved, "-l", "1", "-s", "64M")
	here.start(iqnMoved)
	if _, err := c.Targets.Stop(); err != nil {
		t.Fatal(err)
	}
	here.called("renamed")
	if err := c.StartTargets(newContext(t)); err != nil {
		t.Fatal(err)
	}
	r.login(hostName)
	if out := here.must("list"); !strings.Contains(out, "running 1    renamed") {
		t.Errorf("list: %s", out)
	}
	here.stop(iqnMoved)
}
