package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// Snapshots are taken while clients write and faults happen. Each is read soon after, and again at
// the end. The history (history.go) treats the data of a snapshot as read at some moment while it
// was taken, and as flushed at that moment. So the snapshot must have everything acknowledged
// before, whatever loses power, and nothing later. And it must never change.

const (
	snapshotGap     = 8 * time.Second  // longest pause between two snapshots
	snapshotTimeout = 15 * time.Second // of taking one
	snapshotHost    = 70               // first number of the machines that read snapshots
)

// volumeSnapshot is a snapshot of a volume.
type volumeSnapshot struct {
	v       *volume
	name    string
	id      []byte
	moment  *moment
	deleted atomic.Bool        // a deletion was requested
	mu      sync.Mutex         // guards the following fields
	seen    map[int64][]uint64 // values read so far, by the first sector of each block
	size    int64              // known after the first read
}

// moment is the time at which one or several snapshots are taken.
type moment struct {
	id   []byte       // of one of the snapshots
	call int64        // tick of the history when they were requested
	ret  atomic.Int64 // tick when they were known to be taken, perhaps before they were shown
}

// snap takes and reads snapshots until the workload ends.
func (s *Sim) snap() {
	r := rand.New(rand.NewPCG(s.options.Seed, 7))
	for {
		s.pause(time.Duration(r.Int64N(int64(snapshotGap))))
		if s.stopping() {
			return
		}
		v := s.chooseVolume(r)
		if v.clone && v.number%2 == 0 { // it may be flattened
			continue
		}
		sn, err := s.takeSnapshot(v)
		if err == nil && r.IntN(2) == 0 {
			err = s.readSnapshot(sn, "")
		}
		if err != nil {
			s.trace.logf("snapper", "%v", err)
		}
	}
}

// takeSnapshot takes a snapshot of a volume, if a client has it open and can hold it.
func (s *Sim) takeSnapshot(v *volume) (*volumeSnapshot, error) {
	all, err := s.takeSnapshots(v.path)
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// takeSnapshots takes snapshots of several volumes, all of the same moment.
func (s *Sim) takeSnapshots(paths ...string) ([]*volumeSnapshot, error) {
	m, err := s.metaClient("admin")
	if err != nil {
		return nil, err
	}
	defer m.Close()
	ctx, cancel := context.WithTimeout(context.Background(), snapshotTimeout)
	defer cancel()
	request := &metapb.SnapshotRequest{Paths: paths, Name: fmt.Sprintf("s%d", s.next(&s.snapshotNumber))}
	all := make([]*volumeSnapshot, len(paths))
	now := &moment{call: s.history.tick()}
	for i := range all {
		n := s.next(&s.snapshotIDs) + 1
		all[i] = &volumeSnapshot{name: request.Name, id: append(make([]byte, 14), byte(n>>8), byte(n)), moment: now, seen: map[int64][]uint64{}}
		request.Ids = append(request.Ids, all[i].id)
	}
	now.id = all[0].id
	s.shooting.Store(now, nil)
	defer s.shooting.Delete(now)
	s.trace.logf("snapper", "takes %s of %v", request.Name, paths)
	var taken *metapb.SnapshotReply
	for flushing := true; flushing; {
		taken, err = m.Snapshot(ctx, request)
		flushing = status.Code(err) == codes.Aborted
	}
	if err != nil {
		return nil, err
	}
	s.noteSnapshots()
	now.ret.CompareAndSwap(0, s.history.tick()) // noteSnapshots has missed it if it was removed with its volume
	s.trace.logf("snapper", "has %s", request.Name)
	for _, sn := range all {
		i := slices.IndexFunc(taken.Snapshots, func(t *metapb.Snapshot) bool { return bytes.Equal(t.Id, sn.id) })
		if i < 0 {
			return nil, fmt.Errorf("%s: not all were taken: %v", request.Name, taken.Snapshots)
		}
		sn.v = s.volumeOf(taken.Snapshots[i].File)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.volumeSnapshots = append(s.volumeSnapshots, all...)
	return all, nil
}

// liveSnapshots returns the snapshots of which no deletion was requested, nor one of their volume.
func (s *Sim) liveSnapshots() []*volumeSnapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.volumeSnapshots), func(sn *volumeSnapshot) bool {
		return sn.deleted.Load() || !slices.ContainsFunc(s.volumes, func(v *volume) bool { return v.path == sn.v.path })
	})
}

// snapshotOf returns the snapshot with an id.
func (s *Sim) snapshotOf(id []byte) *volumeSnapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.volumeSnapshots, func(sn *volumeSnapshot) bool { return bytes.Equal(sn.id, id) }); i >= 0 {
		return s.volumeSnapshots[i]
	}
	return nil
}

// noteSnapshots records that snapshots were taken. If servers lose power afterwards, a snapshot may
// be given up, but it must not lack data (R11loss).
func (s *Sim) noteSnapshots() {
	s.view(func(v *fsm.View) {
		s.shooting.Range(func(key, _ any) bool {
			if m := key.(*moment); m.ret.Load() == 0 && v.Took(m.id) {
				m.ret.Store(s.history.tick())
			}
			return true
		})
	})
}

// readSnapshot reads all blocks in use from a snapshot, from a client on the given machine, and
// compares them with earlier reads.
func (s *Sim) readSnapshot(sn *volumeSnapshot, near string) error {
	host := s.newClientHost(snapshotHost + s.next(&s.snapshotReads))
	host.near = near
	p, err := host.begin()
	if err != nil {
		return err
	}
	defer p.end()
	return p.readSnapshot(sn)
}

func (p *process) readSnapshot(sn *volumeSnapshot) error {
	s := p.host.s
	ctx, cancel := context.WithTimeout(context.Background(), snapshotTimeout)
	defer cancel()
	dev, err := p.store.OpenSnapshot(ctx, sn.v.path, sn.name)
	if err != nil {
		return err
	}
	sn.mu.Lock()
	sn.size = dev.Size()
	sn.mu.Unlock()
	for _, first := range hotSectors(dev.Size()) {
		if err := s.readTreeSnapshot(sn, dev, first); err != nil {
			return errors.Join(err, dev.Close())
		}
	}
	if !s.mayShowDamage(sn.v.path) {
		err = s.checkHoles(dev, fmt.Sprintf("%s of volume %d", sn.name, sn.v.number))
	}
	return errors.Join(err, dev.Close())
}

func (s *Sim) readTreeSnapshot(sn *volumeSnapshot, dev *blockstore.Snapshot, first int64) error {
	r := blocktest.Read(first*block.SectorSize, block.Size)
	if blocktest.Do(dev, r); r.Err != nil {
		return fmt.Errorf("%s of volume %d: %w", sn.name, sn.v.number, r.Err)
	}
	ids, err := readSectors(r.Data, first)
	if s.mayShowDamage(sn.v.path) {
		return nil
	}
	if err != nil {
		s.wrong("%s of volume %d: %v", sn.name, sn.v.number, err)
		return nil
	}
	sn.mu.Lock()
	defer sn.mu.Unlock()
	if was, is := sn.seen[first]; !is {
		sn.seen[first] = ids
		s.history.addSnapshotRead(sn, first, ids)
	} else if !slices.Equal(was, ids) {
		s.traceSums(first)
		s.wrong("%s of volume %d has changed: of block %d it showed the values %v and shows %v", sn.name, sn.v.number, first/blockSectors, was, ids)
	}
	return nil
}

// readSnapshots reads all snapshots from each chunk server's machine, after all faults are healed.
func (s *Sim) readSnapshots() {
	for i, sn := range s.liveSnapshots() {
		for j := range s.views(2) {
			name := s.servers[(i+2*j)%len(s.servers)].name
			err := s.readSnapshot(sn, name)
			lost := errors.Is(err, block.ErrLostData) && s.losses.isGone(sn.v.path)
			if err != nil && !lost && !(errors.Is(err, block.ErrCorrupt) && s.losses.mayShowDamage(sn.v.path)) {
				s.wrong("%s of volume %d cannot be read on %s: %v", sn.name, sn.v.number, name, err)
			}
		}
	}
}

// addSnapshotRead adds to the history what a snapshot shows in a block.
func (h *history) addSnapshotRead(sn *volumeSnapshot, first int64, ids []uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, &op{kind: snapshotRead, client: -2, volume: sn.v.number, first: first, count: blockSectors, ids: ids,
		call: sn.moment.call, ret: sn.moment.ret.Load(), moment: sn.moment})
}

// compareLayers compares the checksums of a chunk's replicas, as seen from each layer of its file.
// It ignores data that a higher layer hides from every reader, as it may have rotted. It returns
// the errors of the replicas that it cannot read.
func (s *Sim) compareLayers(k fsm.ChunkKey, rec fsm.Chunk) (unread []error) {
	if s.faultless() {
		for _, c := range s.servers {
			if !slices.Contains(rec.Insync, c.id) {
				continue
			}
			if w, err := s.wasted(c, k, rec); err != nil {
				unread = append(unread, fmt.Errorf("chunk %v on %s: %w", k, c.name, err))
			} else if w != "" {
				s.wrong("chunk %v on %s: %s", k, c.name, w)
			}
		}
	}
	for _, layer := range s.layers(k.File) {
		var first []uint32
		for _, c := range s.servers {
			if !slices.Contains(rec.Insync, c.id) {
				continue
			}
			codes := make([]uint32, chunkSize/block.Size)
			a := storeapi.Access{Version: rec.Version, Layer: layer, Frozen: true}
			if err := c.checksums(k, a, codes); err != nil {
				unread = append(unread, fmt.Errorf("layer %d of chunk %v on %s: %w", layer, k, c.name, err))
			} else if first == nil {
				first = codes
			} else if !slices.Equal(first, codes) {
				s.wrong("layer %d of chunk %v on %s differs from another replica's", layer, k, c.name)
			}
		}
	}
	return unread
}

// checksums reads a replica's table. Tables do not show the checksums of a pack, so with one it
// reads the data.
func (c *chunkServer) checksums(k fsm.ChunkKey, a storeapi.Access, codes []uint32) error {
	err := c.store.Table(chunkID(k), a, 0, chunkSize, codes, false)
	if err == nil && slices.Contains(codes, chunk.LeastSum) {
		_, err = c.store.Read(chunkID(k), a, 0, chunkSize, codes, nil)
	}
	return err
}

// layers returns the layers of a file that clients may read. If the file's volume was switched to a
// snapshot, nobody reads the last one.
func (s *Sim) layers(file uint64) (list []uint32) {
	s.view(func(v *fsm.View) {
		if f, err := v.File(file); err == nil {
			list = v.Standing(file, f.Node)
			if f.Node.ReplacedBy != 0 {
				list = list[:len(list)-1]
			}
		}
	})
	return list
}

// unmerged returns a layer that has yet to be merged or emptied.
func (s *Sim) unmerged() (found string) {
	s.view(func(v *fsm.View) {
		v.AllSnapshots(func(sn *fsmpb.Snapshot) bool {
			if !v.Needed(sn) {
				found = fmt.Sprintf("layer %d of file %d", sn.Layer, sn.File)
			}
			return true
		})
		v.Emptying(func(file uint64, n *fsmpb.Node) bool {
			found = fmt.Sprintf("the last layer of file %d, of %v", file, n.Layers)
			return true
		})
	})
	return found
}

// wasted reports disk space that a chunk's replica takes without need. A little is allowed after a
// crash.
func (s *Sim) wasted(c *chunkServer, k fsm.ChunkKey, rec fsm.Chunk) (string, error) {
	empty := dataAt(0) // size of a file without blocks
	gone := c.store.Gone(k.File)
	limit := empty // the last layer of a switched volume's file, on replicas created later
	for _, layer := range s.layers(k.File) {
		codes := make([]uint32, chunkSize/block.Size)
		a := storeapi.Access{Version: rec.Version, Layer: layer, Below: gone.Below(layer), Frozen: true}
		if err := c.store.Table(chunkID(k), a, 0, chunkSize, codes, true); err != nil {
			return "", err
		}
		limit += empty
		for _, code := range codes {
			if chunk.HasData(code) {
				limit += block.Size
			}
		}
	}
	has, files := int64(0), c.filesOf(k)
	for _, name := range files {
		n, err := c.disk.Allocated(name)
		if err != nil {
			return "", err
		}
		has += n
	}
	if has > limit {
		return fmt.Sprintf("%v take %d bytes, where layers %v need %d", files, has, s.layers(k.File), limit), nil
	}
	return "", nil
}

// filesOf returns the files of a chunk's replica.
func (c *chunkServer) filesOf(k fsm.ChunkKey) (names []string) {
	for _, name := range c.files(c.dir + "/store/chunks") {
		if of, is := chunkOf(name); is && of == k {
			names = append(names, name)
		}
	}
	return names
}
