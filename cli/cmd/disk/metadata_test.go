package disk

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/itest/harness/effort"
	"pstorage/meta"
)

// metadataHost is a host without systemd that has a stopped metadata server 2.
type metadataHost struct {
	t    *testing.T
	env  *cmdutil.Env
	root string
	dir  string
}

func newMetadataHost(t *testing.T) *metadataHost {
	root := t.TempDir()
	h := &metadataHost{t: t, root: root, dir: filepath.Join(root, "old/mds")}
	h.env = &cmdutil.Env{Cluster: "pcs1", Err: io.Discard, Getenv: func(name string) string { return map[string]string{"PSTORAGE_ROOT": root}[name] }}
	h.check(meta.Create(h.dir, meta.CreateOptions{Cluster: "pcs1", Address: "127.0.0.1:2510"}))
	h.check(host.RecordService(h.env.Layout(), host.Service{Kind: "mds", ID: 1, Dir: filepath.Join(root, "old/removed")}))
	h.check(host.RecordService(h.env.Layout(), host.Service{Kind: "mds", ID: 2, Dir: h.dir}))
	return h
}

func (h *metadataHost) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// server returns the server on the old disk. The cluster's other server has no vote.
func (h *metadataHost) server() *metadataServer {
	h.t.Helper()
	status := views.Status{MDS: []views.MDS{{ID: 2, Status: "avail"}, {ID: 3, Status: "unavail", Nonvoter: true}}}
	m, err := localMetadata(h.env, status, filepath.Dir(h.dir))
	if h.check(err); m == nil || m.ID != 2 {
		h.t.Fatalf("found %+v instead of the member", m)
	}
	return m
}

func (h *metadataHost) move(to string) error {
	steps, err := h.server().moveSteps(h.t.Context(), to)
	if err != nil {
		return err
	}
	return steps.Run(h.t.Context(), h.env, plan.Options{Yes: true})
}

func (h *metadataHost) refused(err error, text string) {
	h.t.Helper()
	if cmdutil.ExitCode(err) != cmdutil.ExitRefused || !strings.Contains(err.Error(), text) {
		h.t.Errorf("got %v, want a refusal with %q", err, text)
	}
}

func TestAMoveOfTheMetadataReplacesOnlyItsOwnUnfinishedCopy(t *testing.T) {
	effort.Tools(t, "cp")
	h := newMetadataHost(t)
	earlier, backup, to := filepath.Join(h.root, "earlier"), filepath.Join(h.root, "backup"), filepath.Join(h.root, "new")
	h.check(meta.Create(earlier, meta.CreateOptions{Cluster: "pcs1", Address: "127.0.0.1:2510"}))
	h.check(errors.Join(copyDir(t.Context(), h.dir, to), os.CopyFS(backup, os.DirFS(to))))
	h.refused(h.move(earlier), "is in use")
	h.refused(h.move(backup), "is in use")

	h.check(h.move(to))
	_, errMark := os.Stat(filepath.Join(to, host.CopyMarkName))
	if host.ClusterName(to) != "pcs1" || cmdutil.IsDir(h.dir) || errMark == nil {
		t.Error("the move has left the old directory or the mark, or has not created the server")
	}
}

func TestAMoveOfTheMetadataDoesNotTakeAChunkServerAlong(t *testing.T) {
	h := newMetadataHost(t)
	h.check(host.RecordService(h.env.Layout(), host.Service{Kind: "cs", ID: 1025, Dir: filepath.Join(h.dir, "cs")}))
	h.refused(h.move(filepath.Join(h.root, "new")), "contains another server")
}

func TestTheOnlyVoterIsNotRetired(t *testing.T) {
	h := newMetadataHost(t)
	_, err := h.server().retireSteps()
	h.refused(err, "the only metadata server that votes")
}

func TestAMoveOfTheMetadataDoesNotTakeAJournalAlong(t *testing.T) {
	h := newMetadataHost(t)
	h.check(os.WriteFile(filepath.Join(h.dir, ".peers.json123456"), nil, 0o600)) // left by a crash
	h.check(os.Mkdir(filepath.Join(h.dir, "pcs1-journal-1"), 0o700))
	h.refused(h.move(filepath.Join(h.root, "new")), "also contains pcs1-journal-1")
}

func TestAMoveOfTheMetadataReplacesNoLinkOrMountPoint(t *testing.T) {
	h := newMetadataHost(t)
	link := filepath.Join(h.root, "ssd")
	h.check(os.Symlink(t.TempDir(), link))
	for _, to := range []string{link, "/proc"} {
		h.refused(h.server().checkMove(to), "is a mount point or a symbolic link")
	}
}
