package transfer_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/backup/stream"
	"pstorage/blockstore"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	metaclient "pstorage/meta/client"
	"pstorage/meta/metapb"
)

// sampleExport writes the export of a volume of 1 MiB with one block of data; with since, an
// incremental one.
func sampleExport(t *testing.T, since bool) string {
	t.Helper()
	h := stream.Header{Snapshot: stream.ID{1}, Size: 1 << 20, Created: clitest.GuideTime, Name: "demo@monday"}
	if since {
		h.Snapshot, h.Base, h.BaseSize, h.Name = stream.ID{2}, stream.ID{1}, 1<<20, "demo@tuesday"
	}
	var out bytes.Buffer
	w, err := stream.NewWriter(&out, h)
	for _, step := range []func() error{func() error { return err }, func() error { return w.Data(4096, make([]byte, 4096)) },
		func() error { return w.Zeros(1<<19, 1<<12) }, func() error { return w.End() }} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
	return out.String()
}

func TestExportsInTheTerminal(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "1M")
	s.Run("", "snapshot", "create", "demo", "--name", "monday", "-u", clitest.GuideFirst)
	s.Run("", "mkdir", "folder")
	s.Meta.Files["/half"] = &metapb.FileInfo{Path: "/half", Id: 9, Size: 1 << 20,
		Incoming: &metapb.Incoming{Snapshot: bytes.Repeat([]byte{7}, 16), Size: 1 << 20, Upto: 4096}}
	s.Meta.Snaps.All[0].Origin = bytes.Repeat([]byte{9}, 16)
	full, increment := sampleExport(t, false), sampleExport(t, true)
	damaged := full[:600] + "x" + full[601:]
	var transcript strings.Builder
	for _, step := range []struct{ input, line string }{
		{full, "export-check -"}, {increment, "export-check - --json"}, {full[:3000], "export-check -"},
		{damaged, "export-check -"}, {"nothing", "export-check -"}, {strings.Repeat("nothing ", 100), "export-check -"},
		{"", "export"}, {"", "export nowhere"}, {"", "export demo@never -o x"}, {"", "export demo@monday --keep x"},
		{"", "export demo@monday --from -1"}, {"", "export demo@monday -o x --from 512"},
		{"", "import"}, {full, "import demo"}, {full, "import folder"}, {full, "import half"}, {increment, "import nowhere"},
		{increment, "import demo"}, {"", "import demo a b"}, {"nothing", "import demo"}, {damaged[:300], "import demo"},
		{"", "get-attr half"}, {"", "ls"}, {"", "snapshot info demo@monday"},
	} {
		r := s.Run(step.input, strings.Fields(step.line)...)
		r.Record(&transcript, "pstorage "+step.line)
	}
	clitest.Golden(t, "exports.txt", transcript.String())
}

func TestAnExportDoesNotTakeThePlaceOfAFile(t *testing.T) {
	s := clitest.NewSession(t)
	file := filepath.Join(t.TempDir(), "there")
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := s.Run("", "export", "demo", "-o", file); r.Code != cmdutil.ExitRefused || !strings.Contains(r.Err, "there already") {
		t.Errorf("exit %d, %s", r.Code, r.Err)
	}
}

// A request without an answer may have been committed nevertheless.
func TestAnExportLeavesNoSnapshotThatItHasNotHeardOf(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "1M")
	s.Meta.Files["/demo"].Holder = "somebody"
	s.Meta.Err = status.Error(codes.DeadlineExceeded, "the answer is lost")
	if r := s.Run("", "export", "demo", "-o", filepath.Join(t.TempDir(), "demo")); r.Code != cmdutil.ExitUnreachable ||
		len(s.Meta.Snaps.Requests) == 0 || len(s.Meta.Snaps.All) != 0 {
		t.Errorf("exit %d, %s; snapshots %v", r.Code, r.Err, s.Meta.Snaps.All)
	}
}

func TestADashIsStandardOutput(t *testing.T) {
	s := clitest.NewSession(t)
	t.Chdir(t.TempDir())
	r := s.Run("", "export", "nowhere@x", "-o", "-")
	if _, err := os.Lstat("-"); r.Code != cmdutil.ExitNotFound || err == nil {
		t.Errorf("exit %d, %s; a file is there: %v", r.Code, r.Err, err == nil)
	}
	if r := s.Run("", "export", "demo", "-o", "-", "--from", "-5"); !strings.Contains(r.Err, "applies only to pipes") {
		t.Error(r)
	}
	if r := s.Run("", "export", "nowhere@x", "-o", "-", "--from", "512"); r.Code != cmdutil.ExitNotFound {
		t.Errorf("to a pipe from a byte on: exit %d, %s", r.Code, r.Err)
	}
}

// closeFails returns errors when a volume is closed.
type closeFails struct{ metapb.MetaClient }

func (closeFails) CloseFile(context.Context, *metapb.CloseFileRequest, ...grpc.CallOption) (*metapb.CloseFileReply, error) {
	return nil, status.Error(codes.Internal, "out of order")
}

// Otherwise a command that waits for a server would be silent for all that time.
func TestACommandSaysWhatItsVolumesWarnOf(t *testing.T) {
	s := clitest.OnCluster(t, 0)
	s.Must("create", "demo", "-s", "1M")
	var said bytes.Buffer
	env := &cmdutil.Env{Err: &said, Getenv: func(string) string { return s.Root }, Dial: func(...metaclient.Option) (*admin.Conn, error) {
		conn, err := s.Cluster.Admin.Conn()
		return &admin.Conn{Meta: closeFails{conn.Meta}}, err
	}}
	client, err := env.Admin().BlockClient()
	if err != nil {
		t.Fatal(err)
	}
	_, err = client.Open(t.Context(), "/demo", blockstore.OpenOptions{})
	if err = errors.Join(err, client.Close()); !strings.Contains(said.String(), "out of order") {
		t.Errorf("%q, %v", said.String(), err)
	}
}
