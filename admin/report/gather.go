package report

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/metapb"
)

const (
	// maxReport bounds a daemon's report, compressed; maxFiles, the files in it.
	maxReport = 32 << 20
	maxFiles  = 32
	// parallel is how many reports are fetched at once.
	parallel  = 8
	aboutName = "daemon.json"
	// hostPrefix is that of files about the daemon's machine.
	hostPrefix = "host/"
)

// Gathering is a report of the whole cluster that is being made.
type Gathering struct {
	// Each is how long a daemon may take.
	Each time.Duration
	// Progress is called when a daemon's report is there, or is not to be had; may be nil.
	Progress func(done, total int)

	dir   string // of all files in the archive
	out   archive
	zip   *gzip.Writer
	mu    sync.Mutex      // guards the fields above and below
	have  map[string]bool // ids of processes
	hosts map[string]bool
	lack  []string
	errs  []error
}

// Begin begins a report. All of its files are in a directory of the archive.
func Begin(w io.Writer, dir string, each time.Duration) *Gathering {
	zipped := gzip.NewWriter(w)
	return &Gathering{Each: each, dir: dir, zip: zipped, out: archive{tar.NewWriter(zipped)}, have: map[string]bool{}, hosts: map[string]bool{}}
}

// Add adds a file.
func (g *Gathering) Add(name string, text []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.add(name, text)
}

func (g *Gathering) add(name string, text []byte) {
	if err := g.out.add(path.Join(g.dir, name), text); err != nil {
		g.errs = append(g.errs, err)
	}
}

// Lacks notes what the report is without, and why.
func (g *Gathering) Lacks(what string, err error) {
	if s, ok := status.FromError(err); ok {
		err = errors.New(s.Message())
		if s.Code() == codes.DeadlineExceeded {
			err = fmt.Errorf("no response within %v", g.Each)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.lack = append(g.lack, fmt.Sprintf("%s: %v", what, err))
}

// End completes the report, and returns what it lacks.
func (g *Gathering) End() (lack []string, err error) {
	slices.Sort(g.lack)
	text := "nothing is missing\n"
	if len(g.lack) > 0 {
		text = strings.Join(g.lack, "\n") + "\n"
	}
	g.add("missing.txt", []byte(text))
	return g.lack, errors.Join(errors.Join(g.errs...), g.out.Close(), g.zip.Close())
}

// source is a daemon whose report is wanted.
type source struct {
	name  string
	fetch func(context.Context) ([]byte, error)
}

// Local adds the daemons that have their sockets in a directory of this machine.
func (g *Gathering) Local(ctx context.Context, dir string) {
	var all []source
	sockets, _ := filepath.Glob(filepath.Join(dir, "*"+socketEnd)) // the pattern is good
	for _, socket := range sockets {
		all = append(all, source{"here, " + path.Base(socket), func(ctx context.Context) ([]byte, error) { return readSocket(ctx, socket) }})
	}
	g.fetch(ctx, all)
}

// Servers adds the metadata servers, each of which is asked itself: at returns the connection to an
// address.
func (g *Gathering) Servers(ctx context.Context, addresses []string, at func(address string) grpc.ClientConnInterface) {
	var all []source
	for _, address := range addresses {
		all = append(all, source{"metadata server " + address, func(ctx context.Context) ([]byte, error) {
			return read(ctx, metapb.NewDaemonsClient(at(address)), "")
		}})
	}
	g.fetch(ctx, all)
}

// Daemons adds what the leader's list has, and the report lacks still.
func (g *Gathering) Daemons(ctx context.Context, meta metapb.DaemonsClient) {
	listing, cancel := context.WithTimeout(ctx, g.Each)
	defer cancel()
	list, err := meta.ListDaemons(listing, &metapb.ListDaemonsRequest{})
	if err != nil {
		g.Lacks("daemons on other hosts", err)
		return
	}
	var all []source
	for _, d := range list.Daemons {
		name := fmt.Sprintf("%s %s on %s", d.Kind, d.Name, d.Host)
		switch {
		case g.have[d.Id]:
		case d.SilentUnix != 0:
			g.Lacks(name, fmt.Errorf("unreachable since %v", time.Unix(d.SilentUnix, 0).UTC().Format(time.DateTime)))
		default:
			all = append(all, source{name, func(ctx context.Context) ([]byte, error) { return read(ctx, meta, d.Id) }})
		}
	}
	g.fetch(ctx, all)
}

// fetch adds the reports of some daemons.
func (g *Gathering) fetch(ctx context.Context, all []source) {
	var fetching errgroup.Group
	fetching.SetLimit(parallel)
	var done int
	for _, s := range all {
		fetching.Go(func() error {
			each, cancel := context.WithTimeout(ctx, g.Each)
			defer cancel()
			text, err := s.fetch(each)
			if err == nil && len(text) > 0 {
				err = g.take(text)
			}
			if err != nil {
				g.Lacks(s.name, err)
			}
			g.mu.Lock()
			defer g.mu.Unlock()
			if done++; g.Progress != nil {
				g.Progress(done, len(all))
			}
			return nil
		})
	}
	_ = fetching.Wait() // failures are noted by Lacks
}

// read gets a report from a metadata server: that of the daemon with the id, or its own.
func read(ctx context.Context, daemons metapb.DaemonsClient, id string) ([]byte, error) {
	stream, err := daemons.Report(ctx, &metapb.ReportRequest{Id: id})
	if err != nil {
		return nil, err
	}
	for text := []byte(nil); ; {
		part, err := stream.Recv()
		switch {
		case err != nil:
			return nil, err
		case part.Error != "":
			return nil, errors.New(part.Error)
		case len(text)+len(part.Data) > maxReport:
			return nil, errTooLong
		}
		if text = append(text, part.Data...); part.Last {
			return text, nil
		}
	}
}

var errTooLong = errors.New("the report is too large")

// take copies a daemon's report into this one, unless it is there.
func (g *Gathering) take(text []byte) error {
	files, err := unpack(text)
	if err != nil {
		return err
	}
	var who about
	if err := json.Unmarshal(files[0].text, &who); err != nil || files[0].name != aboutName {
		return errors.Join(errors.New("the report does not identify its daemon"), err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.have[who.ID] {
		return nil
	}
	g.have[who.ID] = true
	host := plain(who.Host)
	folder := path.Join(host, plain(who.Kind+"-"+strings.Trim(who.Name, "/")))
	first := !g.hosts[host]
	g.hosts[host] = true
	for _, f := range files {
		of, name := folder, f.name
		if ofHost, is := strings.CutPrefix(name, hostPrefix); is {
			of, name = host, ofHost
		}
		if first || of == folder {
			g.add(path.Join(of, plain(name)), f.text)
		}
	}
	return nil
}

// plain makes a part of a path of any text.
func plain(text string) string {
	text = strings.Map(func(r rune) rune {
		if r <= ' ' || r == '/' || r == '\\' || r == 0x7f {
			return '-'
		}
		return r
	}, text)
	return cmp.Or(strings.TrimLeft(text, "."), "_")
}

type file struct {
	name string
	text []byte
}

// unpack returns the files of a daemon's report, at least one.
func unpack(text []byte) (files []file, err error) {
	zipped, err := gzip.NewReader(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	for in := tar.NewReader(zipped); ; {
		header, err := in.Next()
		if errors.Is(err, io.EOF) && len(files) > 0 {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		content, err := io.ReadAll(io.LimitReader(in, maxPart+1))
		if err != nil {
			return nil, err
		}
		if len(files) == maxFiles || len(content) > maxPart {
			return nil, errTooLong
		}
		files = append(files, file{header.Name, content})
	}
}
