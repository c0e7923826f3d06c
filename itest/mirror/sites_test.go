package mirror

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/backup/mirror"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
	"pstorage/meta"
	"pstorage/meta/mirrorpb"
)

const (
	kib = 1 << 10
	mib = 1 << 20
)

var errCrash = status.Error(codes.Unavailable, "injected crash")

// site is a cluster in this process. The test runs its jobs, and injects faults into them.
type site struct {
	*mirror.Site
	t       *testing.T
	name    string
	admin   *admin.Client
	servers *admintest.Cluster
	real    mirror.Cluster
	other   *site

	server   *mirror.Server
	address  atomic.Pointer[string]
	fuse     atomic.Int64 // steps until the worker crashes, counted twice each; negative: none
	crashed  atomic.Bool
	linkLife atomic.Int64 // bytes after which each new connection is cut; 0: unlimited
	wire     atomic.Int64 // bytes written to connections
}

func newSite(t *testing.T, name string) *site { return newSiteOf(t, name, 1) }

func newSiteOf(t *testing.T, name string, chunkServers int, options ...func(*meta.Config)) *site {
	effort.Slow(t)
	servers := admintest.Start(t, chunkServers, options...)
	s := &site{t: t, name: name, admin: servers.Admin, servers: servers}
	s.Site = s.admin.MirrorSite()
	s.real, s.Cluster, s.Dial, s.Patience = s.Cluster, faulty{s.Cluster, s}, s.dial, 0
	if _, err := s.admin.SetAttributes(t.Context(), "/", admin.AttributeOptions{Values: attr.Values{"replicas": "1:1", "chunk-size": "1M"}}); err != nil {
		t.Fatal(err)
	}
	s.restart()
	t.Cleanup(func() { s.server.Close() })
	return s
}

// pairedSites returns two sites that know each other by their names.
func pairedSites(t *testing.T) (east, west *site) {
	return pair(newSite(t, "east"), newSite(t, "west"))
}

func pair(east, west *site) (_, _ *site) {
	east.other, west.other = west, east
	west.must(west.join(east.invite("west"), "east"))
	east.restart()
	west.restart()
	return east, west
}

// anyAddress names two hosts of each site, of which one is down. Only dial interprets them.
var anyAddress = admin.PairOptions{Addresses: []string{"down.invalid:1", "up.invalid:1"}}

func (s *site) invite(peer string) string {
	token, err := s.admin.InvitePeer(s.t.Context(), peer, anyAddress, 0)
	s.must(err)
	s.restart()
	return token
}

func (s *site) join(token, peer string) error {
	return s.Join(s.t.Context(), mirror.Pairing{Name: peer, Addresses: anyAddress.Addresses, Listen: anyAddress.Addresses, Directory: "/"}, token)
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%s: %v", s.name, err)
	}
}

// restart waits for the calls in progress, ends all faults, and listens again.
func (s *site) restart() {
	if s.server != nil {
		s.server.Close()
	}
	s.fuse.Store(-1)
	s.crashed.Store(false)
	s.linkLife.Store(0)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	s.must(err)
	s.address.Store(new(listener.Addr().String()))
	peers, err := s.real.Peers(s.t.Context(), true)
	s.must(err)
	s.server = s.NewServer(listener)
	s.server.Admit(peers.Peers)
}

func (s *site) dial(ctx context.Context, address string) (net.Conn, error) {
	if address == anyAddress.Addresses[0] {
		return nil, errors.New("the host is down")
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", *s.other.address.Load())
	if err != nil {
		return nil, err
	}
	return &weakLink{Conn: conn, site: s, left: s.linkLife.Load()}, nil
}

// weakLink is a connection that breaks after some bytes.
type weakLink struct {
	net.Conn
	site *site
	mu   sync.Mutex
	left int64
}

func (l *weakLink) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	cut := l.left > 0 && int64(len(p)) >= l.left
	if cut {
		p = p[:l.left]
	}
	n, err := l.Conn.Write(p)
	l.site.wire.Add(int64(n))
	if cut {
		return n, errors.Join(errors.New("injected cut"), l.Conn.(*net.TCPConn).CloseWrite())
	}
	l.left = max(l.left-int64(n), 0)
	return n, err
}

// faulty crashes before a step or after it, which is a lost reply. No later step has an effect.
type faulty struct {
	mirror.Cluster
	site *site
}

func (f faulty) guard(ctx context.Context, step func(context.Context) error) error {
	burns := func() bool { return f.site.crashed.Load() || f.site.fuse.Add(-1) == -1 && !f.site.crashed.Swap(true) }
	if burns() {
		return errCrash
	}
	err := step(context.WithoutCancel(ctx)) // so that nothing is in flight after restart
	if burns() {
		return errCrash
	}
	return err
}

func (f faulty) Change(ctx context.Context, c *mirrorpb.Change) (s *mirrorpb.Status, err error) {
	err = f.guard(ctx, func(ctx context.Context) (err error) { s, err = f.Cluster.Change(ctx, c); return err })
	return s, err
}

func (f faulty) ChangePeer(ctx context.Context, c *mirrorpb.PeerChange) error {
	return f.guard(ctx, func(ctx context.Context) error { return f.Cluster.ChangePeer(ctx, c) })
}

// createMirror creates volumes and their mirror, and returns its ID.
func (s *site) createMirror(name string, size uint64, volumes ...string) []byte {
	for _, volume := range volumes {
		_, err := s.admin.CreateVolume(s.t.Context(), volume, admin.VolumeOptions{Size: size})
		s.must(err)
	}
	return s.mirrorVolumes(name, volumes...)
}

// mirrorVolumes is createMirror for existing volumes.
func (s *site) mirrorVolumes(name string, volumes ...string) []byte {
	return s.mirrorPaths(name, true, volumes...)
}

// followDirectory creates a directory and its mirror, and returns its ID.
func (s *site) followDirectory(name, directory string) []byte {
	_, err := s.admin.CreateDirectory(s.t.Context(), directory, nil)
	s.must(err)
	return s.mirrorPaths(name, true, directory)
}

func (s *site) mirrorPaths(name string, trees bool, volumes ...string) []byte {
	id := mirror.NewID()
	create := &mirrorpb.Change_Create{Name: name, Peer: s.other.name, Trees: trees, Settings: &mirrorpb.Settings{Interval: 3600}}
	for _, volume := range volumes {
		create.Paths = append(create.Paths, "/"+volume)
	}
	_, err := s.real.Change(s.t.Context(), &mirrorpb.Change{Mirror: id, Step: &mirrorpb.Change_Create_{Create: create}})
	s.must(err)
	return id
}

// record returns nil if the site does not have the mirror.
func (s *site) record(id []byte) *mirrorpb.Mirror {
	st, err := s.real.Mirror(s.t.Context(), id)
	s.must(err)
	return st.GetMirror()
}

// sync requests a point and runs the mirror's job.
func (s *site) sync(id []byte) error {
	_, err := s.real.Change(s.t.Context(), &mirrorpb.Change{Mirror: id, Step: &mirrorpb.Change_Request{Request: &mirrorpb.Change_Empty{}}})
	if status.Code(err) == codes.NotFound {
		return nil
	}
	return errors.Join(err, s.Replicate(s.t.Context(), id, func(int64, int64) {}))
}

// use opens a volume as a user would.
func (s *site) use(volume string, f func(block.Device)) error {
	client, err := s.admin.BlockClient()
	s.must(err)
	defer client.Close()
	v, err := client.Open(s.t.Context(), "/"+volume, blockstore.OpenOptions{})
	if err != nil {
		return err
	}
	f(v)
	return v.Close()
}

func (s *site) write(volume string, offset int64, data []byte) {
	s.must(s.use(volume, func(d block.Device) { blocktest.Must(s.t, d, blocktest.Write(offset, data)) }))
}

func (s *site) contents(d block.Device) (all []byte) {
	for at := int64(0); at < d.Size(); at += mib {
		r := blocktest.Read(at, min(mib, d.Size()-at))
		blocktest.Must(s.t, d, r)
		all = append(all, r.Data...)
	}
	return all
}

func (s *site) read(volume string) (data []byte) {
	s.must(s.use(volume, func(d block.Device) { data = s.contents(d) }))
	return data
}

func (s *site) readSnapshot(volume, name string) []byte {
	client, err := s.admin.BlockClient()
	s.must(err)
	defer client.Close()
	snapshot, err := client.OpenSnapshot(s.t.Context(), "/"+volume, name)
	s.must(err)
	defer snapshot.Close()
	return s.contents(snapshot)
}

func noise(r *rand.Rand, n int) []byte { return blocktest.Bytes(r.Uint64(), n) }

// detach bars this host from a volume.
func (s *site) detach(volume string) {
	_, err := s.admin.Attach(s.t.Context(), volume, admin.AttachOptions{})
	s.must(err)
	_, err = s.admin.Detach(s.t.Context(), volume, admin.DetachOptions{})
	s.must(err)
}
