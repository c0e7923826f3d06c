package blockstore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/google/uuid"

	"pstorage/blockstore/block"
	"pstorage/internal/chanmutex"
	"pstorage/meta/metapb"
)

// Limits for reading snapshots.
const (
	snapshotReaders = 32               // requests served at a time
	snapshotWait    = 30 * time.Second // of one attempt, for a replica that can serve the request
	snapshotRetry   = 100 * time.Millisecond
)

// ErrSnapshotDeleted: the snapshot was deleted, or is being deleted.
var ErrSnapshotDeleted = fmt.Errorf("the snapshot was deleted: %w", block.ErrClosed)

// Snapshot is a snapshot that is open for reading: a read-only block device. It takes no lease,
// fences no servers and reports nothing. Its data do not change any more, so it can read from any
// replica in sync (R10), also while the volume is written to. A chunk that does not exist when the
// snapshot is opened reads as zeros: a file gets the chunks of its snapshots before these are
// taken, and loses none.
type Snapshot struct {
	c      *Client
	name   string
	path   string
	id     []byte
	file   uint64
	layer  uint32
	size   int64 // of the device, in whole sectors
	length int64 // of the file; what lies beyond reads as zeros
	shift  uint
	parent *parent // of a clone: it has the data that are absent in the file

	ctx        context.Context
	cancel     context.CancelFunc
	closed     atomic.Bool
	deleted    atomic.Bool                 // a chunk server has said that it was deleted
	checked    atomic.Pointer[[]*Snapshot] // its levels when it last existed
	patient    atomic.Bool                 // see WaitLikeVolume
	parentLeft bool                        // the parent was given up; guarded by mu

	mu      sync.Mutex
	queue   []*block.Request
	readers int
	waiting int        // readers whose first attempt has failed
	idle    *sync.Cond // signals that readers has become 0
	chunks  map[uint32]*snapshotChunk
	known   map[uint32]*volumeServer

	throttle snapshotThrottle
	mapMu    chanmutex.Mutex // held while a map is asked for
}

// snapshotChunk says where a chunk's replicas are. A change replaces it as a whole.
type snapshotChunk struct {
	version   uint64
	insync    []*volumeServer
	recreated bool // it may have been, and has lost blocks
}

// OpenSnapshot opens a snapshot of a file, by its name or UUID.
func (c *Client) OpenSnapshot(ctx context.Context, path, nameOrUUID string) (*Snapshot, error) {
	return c.openExisting(ctx, path, nameOrUUID, &metapb.OpenSnapshotRequest{Path: path, Name: nameOrUUID, ReadsParent: true, KnowsMasks: true})
}

// OpenListedSnapshot opens a snapshot by its ID, even if its file was renamed since it was listed.
func (c *Client) OpenListedSnapshot(ctx context.Context, s *metapb.Snapshot) (*Snapshot, error) {
	id, err := uuid.FromBytes(s.GetId())
	if err != nil {
		return nil, fmt.Errorf("open a snapshot of %s: %w", s.GetPath(), err)
	}
	return c.openExisting(ctx, s.GetPath(), id.String(), &metapb.OpenSnapshotRequest{Id: id[:], ReadsParent: true})
}

func (c *Client) openExisting(ctx context.Context, path, called string, req *metapb.OpenSnapshotRequest) (*Snapshot, error) {
	s, err := c.openSnapshot(ctx, path, called, req, 0)
	if err != nil {
		return nil, err
	}
	if err := s.checkExists(ctx); err != nil { // now, so that reads do not depend on the leader
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// openSnapshot opens a snapshot. depth counts the parents from the snapshot or volume that the user
// has opened.
func (c *Client) openSnapshot(ctx context.Context, path, called string, req *metapb.OpenSnapshotRequest, depth int) (*Snapshot, error) {
	name := path + "@" + called
	rep, err := c.meta.OpenSnapshot(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	if len(rep.GetSnapshot().GetId()) != 16 {
		return nil, fmt.Errorf("open %s: the metadata servers returned an invalid description: %v", name, rep)
	}
	c.rememberServers(rep.Servers)
	s, err := c.newSnapshot(ctx, name, rep.File, rep.Snapshot, depth)
	if err == nil {
		s.throttle.limits.Store(rep.Limits)
	}
	return s, err
}

// newSnapshot creates a reader for the data of a file up to one of its layers.
func (c *Client) newSnapshot(ctx context.Context, name string, f *metapb.FileInfo, of *metapb.Snapshot, depth int) (s *Snapshot, err error) {
	if s, err = c.describedSnapshot(name, f, of); err != nil {
		return nil, err
	}
	if err := c.readMap(ctx, s.file, s.applyMap); err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	if s.parent, err = c.openParent(ctx, f, depth); err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	s.ctx, s.cancel = context.WithCancel(c.ctx)
	return s, nil
}

// describedSnapshot returns a reader that does not know where the chunks are yet.
func (c *Client) describedSnapshot(name string, f *metapb.FileInfo, of *metapb.Snapshot) (*Snapshot, error) {
	chunk := f.GetEffective().GetChunkSize()
	if of.Layer == 0 || chunk < 1<<20 || chunk&(chunk-1) != 0 || chunk > 1<<28 {
		return nil, fmt.Errorf("open %s: the metadata servers returned an invalid description: %v of %v", name, of, f)
	}
	s := &Snapshot{c: c, name: name, path: f.Path, id: of.Id, file: f.Id, layer: of.Layer, size: wholeSectors(int64(of.Size)), length: int64(of.Size),
		shift: shiftOf(chunk), chunks: map[uint32]*snapshotChunk{}, known: map[uint32]*volumeServer{}}
	s.idle = sync.NewCond(&s.mu)
	return s, nil
}

// ID is the snapshot's UUID.
func (s *Snapshot) ID() [16]byte { return [16]byte(s.id) }

// Size implements block.Device.
func (s *Snapshot) Size() int64 { return s.size }

func (s *Snapshot) applyMap(chunks []*metapb.Chunk, servers []*metapb.Server) {
	s.c.rememberServers(servers)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range chunks {
		if old := s.chunks[m.Index]; old == nil || old.version <= m.Version {
			s.chunks[m.Index] = &snapshotChunk{m.Version, s.servers(m.Insync), m.MayBeRecreated}
		}
	}
	for _, known := range servers {
		if l := s.c.linked(known.Id); l != nil {
			l.setAddress(known.Address)
		}
	}
}

// servers returns the servers with these ids. All chunks share one object for each. mu is held.
func (s *Snapshot) servers(ids []uint32) []*volumeServer {
	list := make([]*volumeServer, len(ids))
	for i, id := range ids {
		vs := s.known[id]
		if vs == nil {
			vs = &volumeServer{id: id, link: s.c.linkTo(id)}
			s.known[id] = vs
		}
		list[i] = vs
	}
	return list
}

// linked returns the link to a server, or nil if there is none yet.
func (c *Client) linked(id uint32) *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.links[id]
}

func (s *Snapshot) chunk(index uint32) *snapshotChunk {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.chunks[index]
}

// Submit implements block.Device.
func (s *Snapshot) Submit(batch []*block.Request) {
	var done []*block.Request
	s.mu.Lock()
	for _, r := range batch {
		if r.Err = s.check(r); r.Err != nil || r.Op == block.Flush || r.Length == 0 {
			done = append(done, r)
			continue
		}
		s.queue = append(s.queue, r)
		s.addReader()
	}
	s.mu.Unlock()
	if len(done) > 0 {
		block.CompleteAll(done)
	}
}

func (s *Snapshot) check(r *block.Request) error {
	err := block.Check(r, s.size)
	switch {
	case s.closed.Load():
		err = block.ErrClosed
	case s.deleted.Load():
		err = ErrSnapshotDeleted
	case err != nil:
	case changesData(r):
		err = block.ErrReadOnly
	}
	if err != nil {
		return s.named(err)
	}
	return nil
}

func (s *Snapshot) named(err error) error { return fmt.Errorf("snapshot %s: %w", s.name, err) }

// addReader starts a reader, unless there are enough. mu is held.
func (s *Snapshot) addReader() {
	if s.readers-s.waiting < snapshotReaders {
		s.readers++
		go s.serve()
	}
}

// serve is a reader's goroutine. It serves requests until none is left.
func (s *Snapshot) serve() {
	for {
		s.mu.Lock()
		if len(s.queue) == 0 {
			if s.readers--; s.readers == 0 {
				s.idle.Broadcast()
			}
			s.mu.Unlock()
			return
		}
		r := s.queue[0]
		if s.queue = s.queue[1:]; len(s.queue) == 0 {
			s.queue = nil
		}
		s.mu.Unlock()
		if r.Err = s.awaitTurn(r); r.Err == nil {
			r.Err = s.read(r)
		}
		block.CompleteAll([]*block.Request{r})
	}
}

// Close implements block.Device.
func (s *Snapshot) Close() error {
	s.closed.Store(true)
	s.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.readers > 0 {
		s.idle.Wait()
	}
	if u := s.parent; u != nil && !s.parentLeft {
		s.parentLeft = true
		s.c.leave(u)
		s.c.presences.forget(s)
	}
	return nil
}

// refresh asks for a chunk's map, unless another goroutine has updated it since the caller read
// known.
func (s *Snapshot) refresh(ctx context.Context, index uint32, known *snapshotChunk) error {
	s.mapMu.Lock()
	defer s.mapMu.Unlock()
	if s.chunk(index) != known {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	rep, err := s.c.getChunks(ctx, &metapb.GetChunksRequest{File: s.file, Only: []uint32{index}})
	switch {
	case status.Code(err) == codes.NotFound:
		s.deleted.Store(true)
		return ErrSnapshotDeleted
	case err != nil:
		return err
	}
	s.applyMap(rep.Chunks, rep.Servers)
	return nil
}
