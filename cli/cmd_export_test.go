package cli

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

	"pstorage/backup/stream"
	"pstorage/blockstore"
	"pstorage/meta/metapb"
)

// sampleExport writes the export of a volume of 1 MiB with one block of data; with since, an
// incremental one.
func sampleExport(t *testing.T, since bool) string {
	t.Helper()
	h := stream.Header{Snapshot: stream.ID{1}, Size: 1 << 20, Created: guideTime, Name: "demo@monday"}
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
	s := newSession(t)
	s.run("", "create", "demo", "-s", "1M")
	s.run("", "snapshot", "create", "demo", "--name", "monday", "-u", guideFirst)
	s.run("", "mkdir", "folder")
	s.meta.files["/half"] = &metapb.FileInfo{Path: "/half", Id: 9, Size: 1 << 20, Incoming: &metapb.Incoming{Snapshot: bytes.Repeat([]byte{7}, 16), Size: 1 << 20, Upto: 4096}}
	s.meta.snaps.all[0].Origin = bytes.Repeat([]byte{9}, 16)
	full, increment := sampleExport(t, false), sampleExport(t, true)
	damaged := full[:600] + "x" + full[601:]
	var transcript strings.Builder
	for _, step := range []struct{ input, line string }{
		{full, "export-check -"}, {increment, "export-check - --json"}, {full[:3000], "export-check -"}, {damaged, "export-check -"}, {"nothing", "export-check -"}, {strings.Repeat("nothing ", 100), "export-check -"},
		{"", "export"}, {"", "export nowhere"}, {"", "export demo@never -o x"}, {"", "export demo@monday --keep x"}, {"", "export demo@monday --from -1"}, {"", "export demo@monday -o x --from 512"},
		{"", "import"}, {full, "import demo"}, {full, "import folder"}, {full, "import half"}, {increment, "import nowhere"}, {increment, "import demo"}, {"", "import demo a b"}, {"nothing", "import demo"}, {damaged[:300], "import demo"},
		{"", "get-attr half"}, {"", "ls"}, {"", "snapshot info demo@monday"},
	} {
		r := s.run(step.input, strings.Fields(step.line)...)
		r.record(&transcript, "pstorage "+step.line)
	}
	golden(t, "exports.txt", transcript.String())
}

func TestAnExportDoesNotTakeThePlaceOfAFile(t *testing.T) {
	s := newSession(t)
	file := filepath.Join(t.TempDir(), "there")
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := s.run("", "export", "demo", "-o", file); r.code != exitRefused || !strings.Contains(r.err, "there already") {
		t.Errorf("exit %d, %s", r.code, r.err)
	}
	if err := publish(file, file+"2"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte("y"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := publish(file, file+"2"); exitCode(err) != exitRefused {
		t.Error(err)
	}
	if got, err := os.ReadFile(file + "2"); err != nil || string(got) != "x" {
		t.Errorf("%q, %v", got, err)
	}
}

// A request without an answer may have been committed nevertheless.
func TestAnExportLeavesNoSnapshotThatItHasNotHeardOf(t *testing.T) {
	s := newSession(t)
	s.run("", "create", "demo", "-s", "1M")
	s.meta.files["/demo"].Holder = "somebody"
	s.meta.err = status.Error(codes.DeadlineExceeded, "the answer is lost")
	if r := s.run("", "export", "demo", "-o", filepath.Join(t.TempDir(), "demo")); r.code != exitUnreachable || len(s.meta.snaps.requests) == 0 || len(s.meta.snaps.all) != 0 {
		t.Errorf("exit %d, %s; snapshots %v", r.code, r.err, s.meta.snaps.all)
	}
}

func TestASignalLeavesTheSnapshotOfWhatWasBegun(t *testing.T) {
	o := exportOptions{output: filepath.Join(t.TempDir(), "demo")}
	mine, other := &metapb.Snapshot{Id: bytes.Repeat([]byte{1}, 16)}, &metapb.Snapshot{Id: bytes.Repeat([]byte{2}, 16)}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if resumable(stopped, mine, o) {
		t.Error("nothing was begun")
	}
	f, err := os.Create(o.output + partial)
	if err == nil {
		_, err = stream.NewWriter(f, stream.Header{Snapshot: contentsID(mine), Size: 1 << 20})
	}
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	if !resumable(stopped, mine, o) || resumable(stopped, other, o) || resumable(t.Context(), mine, o) || resumable(stopped, mine, exportOptions{}) {
		t.Error("want it kept after a signal, for what is in the file alone")
	}
}

// Otherwise the next run of the same command would fail, and the disk would stay full.
func TestWhatAFailedExportHasWrittenGoesWithItsSnapshot(t *testing.T) {
	mine, other := &metapb.Snapshot{Id: bytes.Repeat([]byte{1}, 16)}, &metapb.Snapshot{Id: bytes.Repeat([]byte{2}, 16)}
	for _, c := range []struct {
		what        string
		of          *metapb.Snapshot
		err, inDrop error
		stays       bool
	}{
		{"a full disk", mine, syscall.ENOSPC, nil, false},
		{"the snapshot stays", mine, syscall.ENOSPC, errors.New("no leader"), true},
		{"a whole export without its name", mine, coded(exitRefused, errors.New("there already")), nil, true},
		{"another's file", other, syscall.ENOSPC, nil, true},
	} {
		output := filepath.Join(t.TempDir(), "demo")
		f, err := os.Create(output + partial)
		if err == nil {
			_, err = stream.NewWriter(f, stream.Header{Snapshot: contentsID(mine), Size: 1 << 20})
		}
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		if err := abandonExport(c.of, func() error { return c.inDrop }, output, c.err); !errors.Is(err, c.err) || !errors.Is(err, c.inDrop) && c.inDrop != nil {
			t.Errorf("%s: %v", c.what, err)
		}
		if _, err := os.Stat(output + partial); (err == nil) != c.stays {
			t.Errorf("%s: %v", c.what, err)
		}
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
	f, err := os.Create(name + partial)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString(sampleExport(t, false)); err != nil {
		t.Fatal(err)
	}
	if err := complete(&failing{f, syscall.EIO}, name); !errors.Is(err, syscall.EIO) {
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
type heldMeta struct{ *fakeMeta }

func (m heldMeta) Open(_ context.Context, r *metapb.OpenRequest, _ ...grpc.CallOption) (*metapb.OpenReply, error) {
	f := proto.CloneOf(m.files[r.Path])
	f.Incoming.Upto, f.Layers = f.Incoming.Size/2, []uint32{1}
	m.files[r.Path] = f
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
	meta := closingMeta{heldMeta{newFakeMeta()}}
	if _, err := meta.Create(t.Context(), &metapb.CreateRequest{Path: "/demo", Size: 1 << 20, Incoming: &metapb.Incoming{}}); err != nil {
		t.Fatal(err)
	}
	var said bytes.Buffer
	a := &app{err: &said, env: func(string) string { return t.TempDir() }}
	client, err := a.newBlockClient(meta)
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
	meta := heldMeta{newFakeMeta()}
	i := &importRun{app: &app{}, path: "/half", meta: meta, h: stream.Header{Snapshot: stream.ID{1}, Size: 1 << 20}}
	_, err := meta.Create(t.Context(), &metapb.CreateRequest{Path: i.path, Size: 1 << 20, Incoming: i.incoming(4096)})
	if err == nil {
		i.client, err = blockstore.New(blockstore.Config{Meta: meta, Identity: blockstore.Identity{ID: [16]byte{1}, Incarnation: 1}})
	}
	if err != nil {
		t.Fatal(err)
	}
	defer i.client.Close()
	if _, err := i.prepare(t.Context()); err != nil || i.upto != 1<<19 {
		t.Errorf("it goes on from byte %d, want %d: %v", i.upto, 1<<19, err)
	}
}
