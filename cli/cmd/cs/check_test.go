package cs_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"pstorage/cli"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/store"
	"pstorage/internal/lockfile"
	"pstorage/meta/metapb"
)

// registrar assigns a single server id.
type registrar struct{ metapb.MetaClient }

func (registrar) CreateServer(context.Context, *metapb.CreateServerRequest, ...grpc.CallOption) (*metapb.CreateServerReply, error) {
	return &metapb.CreateServerReply{Id: 1025, Cluster: "pcs1", ClusterId: make([]byte, 16)}, nil
}

// stoppedCS returns the folder of a new chunk server that does not run.
func stoppedCS(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "cs")
	if _, err := cs.Create(t.Context(), cs.CreateOptions{Dir: dir, Host: "h", Meta: registrar{}}); err != nil {
		t.Fatal(err)
	}
	return dir
}

// starting tries to lock the folder whenever the command prints something, like a chunk server that
// starts.
type starting struct {
	dir  string
	errs []error
}

func (s *starting) Write(p []byte) (int, error) {
	s.errs = append(s.errs, cs.Stopped(s.dir, func(string) error { return nil }))
	return len(p), nil
}

func TestNoServerStartsWhileItsFolderIsChecked(t *testing.T) {
	for _, line := range []string{"cs-check", "cs-check --repair --yes", "cs-dump"} {
		s := &starting{dir: stoppedCS(t)}
		env := &cmdutil.Env{In: strings.NewReader(""), Out: s, Err: io.Discard, Getenv: func(string) string { return "" }}
		if code := cli.Run(t.Context(), env, append(strings.Fields(line), s.dir)); code != cmdutil.ExitOK || len(s.errs) == 0 {
			t.Errorf("%s: exit %d, %d writes", line, code, len(s.errs))
		}
		for _, err := range s.errs {
			if !errors.Is(err, lockfile.ErrHeld) || !strings.Contains(err.Error(), "(process ") {
				t.Errorf("%s: a server could start, or is not told why not: %v", line, err)
			}
		}
		if err := cs.Stopped(s.dir, func(string) error { return nil }); err != nil {
			t.Errorf("after %s: %v", line, err)
		}
	}
}

func TestALostDatabaseIsMendedWithFilesThatAreBelieved(t *testing.T) {
	dir := stoppedCS(t)
	s, err := store.Open(disk.OS{}, filepath.Join(dir, "store"), store.Options{Reserve: -1}) // the host's disk may be nearly full
	if err != nil {
		t.Fatal(err)
	}
	replica := store.Preparation{ID: chunk.ID{File: 7}, Blocks: chunk.MinBlocks, Layers: []uint32{1}, Epoch: 1, Version: 1, State: store.InSync}
	if err := errors.Join(errors.Join(s.Prepare([]store.Preparation{replica})...), s.Close(), os.Remove(filepath.Join(dir, "store", "state.db"))); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		line string
		code int
	}{{"cs-check", cmdutil.ExitDamaged}, {"cs-check --repair --believe-files --yes", cmdutil.ExitMarked}, {"cs-check", cmdutil.ExitOK}} {
		if r := clitest.NewSession(t).Run("", append(strings.Fields(step.line), dir)...); r.Code != step.code {
			t.Errorf("%s: exit %d, want %d\n%s%s", step.line, r.Code, step.code, r.Out, r.Err)
		}
	}
	if r := clitest.NewSession(t).Run("", "cs-check", "--repair", "--believe-files", "--yes", dir); !strings.Contains(r.Out, "had no effect") {
		t.Errorf("a later repair printed %s%s", r.Out, r.Err)
	}
}
