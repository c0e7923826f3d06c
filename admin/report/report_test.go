package report

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"pstorage/itest/harness/eventually"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
)

func TestRecentKeepsTheLastLines(t *testing.T) {
	var r Recent
	line := strings.Repeat("x", 99) + "\n"
	for range 3 * recentSize / len(line) {
		if _, err := r.Write([]byte(line)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := r.Write([]byte("the end\n")); err != nil {
		t.Fatal(err)
	}
	kept := string(r.Lines())
	if len(kept) < recentSize || len(kept) > 2*recentSize || !strings.HasPrefix(kept, line) || !strings.HasSuffix(kept, line+"the end\n") {
		t.Errorf("%d bytes are kept, from %.20q on", len(kept), kept)
	}
}

// leader answers as a leading metadata server does.
type leader struct {
	metapb.UnimplementedDaemonsServer
	*daemons.Registry
}

func (l *leader) Attend(stream grpc.BidiStreamingServer[metapb.FromDaemon, metapb.ToDaemon]) error {
	return l.Registry.Attend(stream)
}

func (l *leader) ListDaemons(context.Context, *metapb.ListDaemonsRequest) (*metapb.ListDaemonsReply, error) {
	return l.List(), nil
}

func (l *leader) Report(in *metapb.ReportRequest, stream grpc.ServerStreamingServer[metapb.ReportPart]) error {
	return l.Registry.Report(stream.Context(), in.Id, stream.Send)
}

type unwatched struct{}

func (unwatched) Started(*metapb.Daemon) {}
func (unwatched) Stopped(*metapb.Daemon) {}

// newLeader returns a connection to a new leader.
func newLeader(t *testing.T) grpc.ClientConnInterface {
	t.Helper()
	listener, server := bufconn.Listen(1<<20), grpc.NewServer()
	metapb.RegisterDaemonsServer(server, &leader{Registry: daemons.New("leader", nil, unwatched{})})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient("passthrough:///leader", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// listed waits until the leader lists daemons with these names, each with a mark if it is gone.
func listed(t *testing.T, meta metapb.DaemonsClient, want string) {
	t.Helper()
	eventually.Succeeds(t, time.Minute, func() error {
		list, err := meta.ListDaemons(t.Context(), &metapb.ListDaemonsRequest{})
		if err != nil {
			return err
		}
		var names []string
		for _, d := range list.Daemons {
			name := d.Name
			if d.SilentUnix != 0 {
				name += "!"
			}
			names = append(names, name)
		}
		if got := strings.Join(names, " "); got != want {
			return errors.New("listed: " + got + ", want " + want)
		}
		return nil
	})
}

func newProcess(name string) *Process {
	p := NewProcess("csd", name, "1", &Recent{}, prometheus.NewRegistry())
	_, _ = p.Log.Write([]byte("log of " + name + "\n"))
	return p
}

func TestReportsComeThroughTheLeader(t *testing.T) {
	conn := newLeader(t)
	meta := metapb.NewDaemonsClient(conn)
	well, ends := newProcess("/a"), newProcess("/b")
	for _, p := range []*Process{well, ends} {
		p.Attend(conn, slog.New(slog.DiscardHandler))
		defer p.Leave(false)
	}
	hangs, leave := attendSilently(t, meta, "/c")
	_, crash := attendSilently(t, meta, "/d")
	listed(t, meta, "/a /b /c /d")
	ends.Leave(true)
	crash()
	listed(t, meta, "/a /c /d!")

	var out bytes.Buffer
	g := Begin(&out, "r", time.Second)
	g.Daemons(t.Context(), meta)
	lack, err := g.End()
	if err != nil || len(lack) != 2 || !strings.Contains(lack[0], "/c on") ||
		!strings.Contains(lack[0], "no response within 1s") || !strings.Contains(lack[1], "/d on") {
		t.Errorf("missing: %q, %v", lack, err)
	}
	files := filesIn(t, &out)
	if log := files[path.Join("r", well.Daemon.Host, "csd-a", "log.txt")]; log != "log of /a\n" {
		t.Errorf("the report has no log: %q", files)
	}
	if files["r/missing.txt"] != strings.Join(lack, "\n")+"\n" {
		t.Errorf("missing.txt: %q", files["r/missing.txt"])
	}

	// Whoever hung and has come back is asked again.
	go answer(hangs)
	text, err := read(t.Context(), meta, "/c")
	if err != nil || string(text) != "second" {
		t.Errorf("a late daemon reports %q, %v", text, err)
	}
	leave()
}

// attendSilently attends without ever answering. The function that it returns breaks the stream.
func attendSilently(t *testing.T, meta metapb.DaemonsClient, name string) (metapb.Daemons_AttendClient, context.CancelFunc) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	stream, err := meta.Attend(ctx)
	if err != nil {
		t.Fatal(err)
	}
	hello := newProcess(name).Daemon
	hello.Id = name
	if err := stream.Send(&metapb.FromDaemon{Hello: hello}); err != nil {
		t.Fatal(err)
	}
	return stream, cancel
}

// answer answers the first report that was asked for, which nobody waits for any more, and the
// second one.
func answer(stream metapb.Daemons_AttendClient) {
	for _, text := range []string{"first", "second"} {
		m, err := stream.Recv()
		for err == nil && m.Probe != 0 {
			m, err = stream.Recv()
		}
		if err != nil {
			return
		}
		_ = stream.Send(&metapb.FromDaemon{Part: &metapb.ReportPart{Report: m.Report, Data: []byte(text), Last: true}})
	}
}

func TestReportsComeThroughSockets(t *testing.T) {
	dir := path.Join(t.TempDir(), strings.Repeat("long", 40), "report")
	var last *Process
	for range 2 { // the second process finds what the first has left
		last = newProcess("/a")
		if err := last.Listen(t.Context(), dir, slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
	}
	var out bytes.Buffer
	g := Begin(&out, "r", time.Minute)
	g.Local(t.Context(), dir)
	lack, err := g.End()
	if files := filesIn(t, &out); err != nil || len(lack) > 0 ||
		!strings.Contains(files[path.Join("r", last.Daemon.Host, "csd-a", "daemon.json")], last.Daemon.Id) {
		t.Errorf("report: %q, missing %q, %v", files, lack, err)
	}
}

func filesIn(t *testing.T, archive io.Reader) map[string]string {
	t.Helper()
	zipped, err := gzip.NewReader(archive)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for in := tar.NewReader(zipped); ; {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(in)
		if err != nil {
			t.Fatal(err)
		}
		files[header.Name] = string(text)
	}
}
