package transfer_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/admin"
	"pstorage/backup/stream"
	"pstorage/blockstore"
	"pstorage/cli/clitest"
	"pstorage/cli/cmd/transfer"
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
	for _, step := range []func() error{func() error { return err }, func() error { return w.Data(4096, make([]byte, 4096)) }, func() error { return w.Zeros(1<<19, 1<<12) }, func() error { return w.End() }} {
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
	s.Meta.Files["/half"] = &metapb.FileInfo{Path: "/half", Id: 9, Size: 1 << 20, Incoming: &metapb.Incoming{Snapshot: bytes.Repeat([]byte{7}, 16), Size: 1 << 20, Upto: 4096}}
	s.Meta.Snaps.All[0].Origin = bytes.Repeat([]byte{9}, 16)
	full, increment := sampleExport(t, false), sampleExport(t, true)
	damaged := full[:600] + "x" + full[601:]
	var transcript strings.Builder
	for _, step := range []struct{ input, line string }{
		{full, "export-check -"}, {increment, "export-check - --json"}, {full[:3000], "export-check -"}, {damaged, "export-check -"}, {"nothing", "export-check -"}, {strings.Repeat("nothing ", 100), "export-check -"},
		{"", "export"}, {"", "export nowhere"}, {"", "export demo@never -o x"}, {"", "export demo@monday --keep x"}, {"", "export demo@monday --from -1"}, {"", "export demo@monday -o x --from 512"},
		{"", "import"}, {full, "import demo"}, {full, "import folder"}, {full, "import half"}, {increment, "import nowhere"}, {increment, "import demo"}, {"", "import demo a b"}, {"nothing", "import demo"}, {damaged[:300], "import demo"},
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
	if err := transfer.Publish(file, file+"2"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte("y"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := transfer.Publish(file, file+"2"); cmdutil.ExitCode(err) != cmdutil.ExitRefused {
		t.Error(err)
	}
	if got, err := os.ReadFile(file + "2"); err != nil || string(got) != "x" {
		t.Errorf("%q, %v", got, err)
	}
}

// A request without an answer may have been committed nevertheless.
func TestAnExportLeavesNoSnapshotThatItHasNotHeardOf(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "1M")
	s.Meta.Files["/demo"].Holder = "somebody"
	s.Meta.Err = status.Error(codes.DeadlineExceeded, "the answer is lost")
	if r := s.Run("", "export", "demo", "-o", filepath.Join(t.TempDir(), "demo")); r.Code != cmdutil.ExitUnreachable || len(s.Meta.Snaps.Requests) == 0 || len(s.Meta.Snaps.All) != 0 {
		t.Errorf("exit %d, %s; snapshots %v", r.Code, r.Err, s.Meta.Snaps.All)
	}
}

// failing is a file on a disk that fails, and reports that only once, as disks do.
type failing struct {
	*os.File
	err error
}

func (f *failing) Sync() (err error) {
	err, f.err = f.err, nil
	return err
}

// A second sync would find all data in memory, and report success.
func TestAnExportThatDidNotReachTheDiskStartsOver(t *testing.T) {
	name := filepath.Join(t.TempDir(), "demo")
	f, err := os.Create(name + transfer.Partial)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString(sampleExport(t, false)); err != nil {
		t.Fatal(err)
	}
	if err := transfer.Complete(&failing{f, syscall.EIO}, name); !errors.Is(err, syscall.EIO) {
		t.Error(err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		t.Fatal(err)
	}
	h := stream.Header{Snapshot: stream.ID{1}, Size: 1 << 20}
	if w, done, err := stream.Resume(f, h); done || err != nil || w.Next() != 0 {
		t.Errorf("what the disk may not have is taken for done: %v, %v", done, err)
	}
	if _, err := os.Stat(name); !errors.Is(err, os.ErrNotExist) {
		t.Error("it has its name:", err)
	}
}

// heldMeta grants the lease of a volume that is being imported after its last holder has imported
// more.
type heldMeta struct{ *clitest.FakeMeta }

func (m heldMeta) Open(_ context.Context, r *metapb.OpenRequest, _ ...grpc.CallOption) (*metapb.OpenReply, error) {
	f := proto.CloneOf(m.Files[r.Path])
	f.Incoming.Upto, f.Layers = f.Incoming.Size/2, []uint32{1}
	m.Files[r.Path] = f
	return &metapb.OpenReply{File: f, Epoch: 2, LeaseMs: 6000}, nil
}

func (m heldMeta) GetChunks(context.Context, *metapb.GetChunksRequest, ...grpc.CallOption) (*metapb.GetChunksReply, error) {
	return &metapb.GetChunksReply{}, nil
}

func (m heldMeta) Settled(context.Context, *metapb.SettledRequest, ...grpc.CallOption) (*metapb.SettledReply, error) {
	return &metapb.SettledReply{}, nil
}

func (m heldMeta) Renew(context.Context, *metapb.RenewRequest, ...grpc.CallOption) (*metapb.RenewReply, error) {
	return &metapb.RenewReply{LeaseMs: 6000}, nil
}

func (m heldMeta) Orders(context.Context, *metapb.OrdersRequest, ...grpc.CallOption) (grpc.ServerStreamingClient[metapb.Order], error) {
	return nil, status.Error(codes.Unimplemented, "")
}

func (m heldMeta) CloseFile(context.Context, *metapb.CloseFileRequest, ...grpc.CallOption) (*metapb.CloseFileReply, error) {
	return &metapb.CloseFileReply{}, nil
}

// closingMeta returns errors when a volume is closed.
type closingMeta struct{ heldMeta }

func (m closingMeta) CloseFile(context.Context, *metapb.CloseFileRequest, ...grpc.CallOption) (*metapb.CloseFileReply, error) {
	return nil, status.Error(codes.Internal, "out of order")
}

// Otherwise a command that waits for a server would be silent for all that time.
func TestACommandSaysWhatItsVolumesWarnOf(t *testing.T) {
	meta := closingMeta{heldMeta{clitest.NewFakeMeta()}}
	if _, err := meta.Create(t.Context(), &metapb.CreateRequest{Path: "/demo", Size: 1 << 20, Incoming: &metapb.Incoming{}}); err != nil {
		t.Fatal(err)
	}
	var said bytes.Buffer
	env := &cmdutil.Env{Err: &said, Getenv: func(string) string { return t.TempDir() },
		Dial: func(...metaclient.Option) (*admin.Conn, error) { return &admin.Conn{Meta: meta}, nil }}
	client, err := env.Admin().BlockClient()
	if err != nil {
		t.Fatal(err)
	}
	_, err = client.Open(t.Context(), "/demo", blockstore.OpenOptions{})
	if err = errors.Join(err, client.Close()); !strings.Contains(said.String(), "out of order") {
		t.Errorf("%q, %v", said.String(), err)
	}
}

// Another host may continue the same import until its lease ends. The progress that it has saved
// meanwhile counts: the metadata servers accept no earlier position.
func TestAnImportGoesOnWhereAnotherHostHasLeftIt(t *testing.T) {
	meta := heldMeta{clitest.NewFakeMeta()}
	i := &transfer.ImportRun{Env: &cmdutil.Env{}, Path: "/half", Meta: meta, H: stream.Header{Snapshot: stream.ID{1}, Size: 1 << 20}}
	_, err := meta.Create(t.Context(), &metapb.CreateRequest{Path: i.Path, Size: 1 << 20, Incoming: i.Incoming(4096)})
	if err == nil {
		i.Client, err = blockstore.New(blockstore.Config{Meta: meta, Identity: blockstore.Identity{ID: [16]byte{1}, Incarnation: 1}})
	}
	if err != nil {
		t.Fatal(err)
	}
	defer i.Client.Close()
	if _, err := i.Prepare(t.Context()); err != nil || i.Upto != 1<<19 {
		t.Errorf("it goes on from byte %d, want %d: %v", i.Upto, 1<<19, err)
	}
}
