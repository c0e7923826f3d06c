package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/meta"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

const (
	healthTimeout = 5 * time.Minute // for the cluster to be whole again
	sweepTimeout  = 2 * time.Minute // until files that belong to no chunk are removed
)

// verify checks the cluster's data after all faults are healed.
func (s *Sim) verify() error {
	admin, err := s.metaClient("admin")
	if err != nil {
		return err
	}
	defer admin.Close()
	ctx := context.Background()
	s.checkPacks()
	if s.options.Abandoned {
		if err := s.awaitTakeOvers(ctx, admin); err != nil {
			return err
		}
	}
	if err := s.await(healthTimeout, "no pack keeps a volume closed", s.uncertainPacks); err != nil {
		return err
	}
	for _, v := range s.allVolumes() { // the next holder reconciles what a dead client has left (R5)
		if err := s.readAll(v, "", 0); err != nil {
			return err
		}
	}
	if s.unrecoverable() {
		s.void = true
		return nil
	}
	if err := s.await(healthTimeout, "the cluster is whole", func() string { return s.unhealthy(ctx, admin) }); err != nil {
		return err
	}
	for i, c := range s.views(len(s.servers)) {
		for _, v := range s.allVolumes() {
			if err := s.readAll(v, c.name, i); err != nil {
				return err
			}
		}
	}
	s.readSnapshots()
	s.checkChanges()
	if err := s.await(healthTimeout, "the cluster is whole again", func() string { return s.unhealthy(ctx, admin) }); err != nil {
		return err
	}
	if err := s.awaitTrueStatus(admin); err != nil {
		return err
	}
	if s.options.Standbys {
		if err := s.checkVotes(); err != nil {
			return err
		}
	}
	if s.options.Brief {
		s.compareReplicas()
		return nil
	}
	if err := s.await(healthTimeout, "snapshots are merged, and servers hold what they should and nothing else", s.unsettled); err != nil {
		return err
	}
	s.compareReplicas()
	s.checkState()
	for _, v := range slices.Backward(s.allVolumes()) { // clones first, then their parents
		if _, err := admin.Remove(ctx, &metapb.RemoveRequest{Path: v.path}); err != nil {
			return err
		}
	}
	return s.await(sweepTimeout, "what was deleted is gone", s.leftovers)
}

// uncertainPacks reports the unused packs that recovered metadata has found. They keep their
// volumes closed until a survey has shown that no block is lost.
func (s *Sim) uncertainPacks() (found string) {
	s.view(func(v *fsm.View) {
		if n := v.Packs().Usage(0).Uncertain; n > 0 {
			found = fmt.Sprint(n, " uncertain packs")
		}
	})
	return found
}

// unsettled returns background work that is left. Replicas may differ while the leader writes a
// copy, and a copy can begin at any time, so all conditions must hold at the same instant.
func (s *Sim) unsettled() (found string) {
	s.view(func(v *fsm.View) {
		for _, c := range v.Copies() {
			if c.File != 0 {
				found = fmt.Sprintf("the copy %+v", *c)
			}
		}
	})
	return cmp.Or(found, s.unmerged(), s.leftovers())
}

// faultless reports whether the run has no faults.
func (s *Sim) faultless() bool { return len(s.options.Faults) == 0 && s.options.Script == nil }

// views returns the servers whose replicas are to be read first, in turns. Without faults one is
// enough, as the replicas are also compared with each other.
func (s *Sim) views(many int) []*chunkServer {
	if s.faultless() {
		many = 1
	}
	return s.servers[:many]
}

// awaitTakeOvers waits until recovery has taken over all volumes that the clients have left, and
// the cluster is whole, without any client.
func (s *Sim) awaitTakeOvers(ctx context.Context, admin metapb.MetaClient) error {
	if err := s.await(healthTimeout, "nothing is unclean", func() string {
		if s.unrecoverable() {
			return ""
		}
		return s.unclean()
	}); err != nil || s.unrecoverable() {
		return err
	}
	if err := s.await(healthTimeout, "the cluster is whole without clients", func() string { return s.unhealthy(ctx, admin) }); err != nil {
		return err
	}
	if err := s.await(sweepTimeout, "servers hold what they should, without clients", s.leftovers); err != nil {
		return err
	}
	s.compareReplicas()
	return nil
}

// unclean returns a file that was left unclean, if there is one.
func (s *Sim) unclean() (found string) {
	s.view(func(v *fsm.View) {
		v.Files(func(id uint64, n *fsmpb.Node) bool {
			if f, err := v.File(id); err == nil && !n.Directory && !n.Clean && f.Counts.Chunks > 0 {
				found = fmt.Sprintf("%s, epoch %d, reconciled %d, holder %x\n%s", f.Path, n.Epoch, n.ReconciledEpoch, n.Holder.GetId(), s.inventory())
			}
			return true
		})
	})
	return found
}

// unhealthy says what keeps the cluster from being whole; empty: nothing.
func (s *Sim) unhealthy(ctx context.Context, admin metapb.MetaClient) string {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	st, err := admin.Status(ctx, &metapb.StatusRequest{})
	if err != nil {
		return err.Error()
	}
	active := 0
	for _, c := range st.Servers {
		if c.State == metapb.Server_ACTIVE && c.Unverified == 0 {
			active++
		}
	}
	if active != len(s.servers) || st.Healthy != st.Chunks {
		return fmt.Sprintf("%d chunk servers without unverified replicas; of %d chunks %d healthy, %d degraded, %d unwritable, %d lost, %d syncing\n%s", active,
			st.Chunks, st.Healthy, st.Degraded, st.Unwritable, st.Lost, st.Syncing, s.inventory())
	}
	return ""
}

// readAll reads every block in use, from a client on a chunk server's machine, which reads that
// server's replicas first. Its reads are part of the history.
func (s *Sim) readAll(v *volume, machine string, number int) error {
	host := s.newClientHost(90 + number)
	host.near = machine
	p, err := host.begin()
	if err != nil {
		return err
	}
	defer p.end()
	u, err := p.open(v.path, healthTimeout, blockstore.OpenOptions{})
	if err != nil {
		return fmt.Errorf("the last open: %w", err)
	}
	ended := make(chan struct{})
	hung := time.AfterFunc(healthTimeout, func() { // fails the requests that wait
		p.end()
		close(ended)
	})
	u.lastRequests(s.options.Seed)
	if !hung.Stop() { // it waited for a replica that will not come back
		<-ended
		err = fmt.Errorf("the last client waited for more than %v", healthTimeout)
	} else if err = u.dev.Close(); err != nil {
		err = fmt.Errorf("the last close: %w", err)
	}
	if err != nil && s.unrecoverable() {
		return nil
	}
	return err
}

// lastRequests reads every block in use, then writes and flushes. It skips the writes if the run
// has failed, as they might wait for ever.
func (u *user) lastRequests(seed uint64) {
	for c := range u.dev.Size() / chunkSize {
		for _, b := range hot {
			u.read(c*chunkSectors+b*blockSectors, blockSectors)
		}
	}
	if u.p.host.s.hasFound() {
		return
	}
	if what := fmt.Sprintf("volume %d", u.v.number); !u.ruined() {
		if err := u.p.host.s.checkHoles(u.dev, what); err != nil {
			u.p.host.s.trace.logf(u.p.host.name, "%v", err)
		}
	}
	u.write(rand.New(rand.NewPCG(seed, 3)), false)
	u.flush()
}

// view calls read with the newest state of the running metadata servers, if any runs.
func (s *Sim) view(read func(*fsm.View)) {
	if err := s.tryView(read); err != nil {
		s.wrong("the newest state cannot be read: %v", err)
	}
}

func (s *Sim) tryView(read func(*fsm.View)) error {
	var best *meta.Server
	limit := uint64(0)
	for _, m := range s.mds {
		server := m.running()
		if server == nil {
			continue
		}
		_ = server.View(func(v *fsm.View) error {
			if a := v.Applied(); best == nil || a > limit {
				best, limit = server, a
			}
			return nil
		})
	}
	if best == nil {
		return nil
	}
	return best.View(func(v *fsm.View) error { read(v); return nil })
}

// records returns all chunks.
func (s *Sim) records() map[fsm.ChunkKey]fsm.Chunk {
	out := map[fsm.ChunkKey]fsm.Chunk{}
	s.view(func(v *fsm.View) {
		v.Files(func(id uint64, n *fsmpb.Node) bool {
			v.Chunks(id, 0, func(index uint32, c *fsm.Chunk) bool {
				out[fsm.ChunkKey{File: id, Index: index}] = fsm.Chunk{Version: c.Version, Insync: slices.Clone(c.Insync), Syncing: slices.Clone(c.Syncing),
					Former: slices.Clone(c.Former)}
				return true
			})
			return true
		})
	})
	return out
}

// leftovers returns files that a server has and should not have, or lacks.
func (s *Sim) leftovers() (found string) {
	records := s.records()
	has := map[fsm.ChunkKey][]string{}
	for _, c := range s.servers {
		c.store.Inventory(func(r store.Replica) bool {
			if packpb.IsShard(r.ID.File) {
				return true
			}
			k := fsm.ChunkKey{File: r.ID.File, Index: r.ID.Index}
			rec := records[k]
			if r.State != store.InSync || r.Unverified != store.Sound || !slices.Contains(rec.Insync, c.id) || r.Version != rec.Version {
				found = fmt.Sprintf("%s (%d) has %+v where the record is %+v", c.name, c.id, r, rec)
			}
			has[k] = append(has[k], fmt.Sprintf("%d (version %d, state %d)", c.id, r.Version, r.State))
			return true
		})
	}
	for k, rec := range records {
		if len(has[k]) != len(rec.Insync) || len(rec.Syncing) > 0 {
			found = fmt.Sprintf("chunk %v has replicas on %v where the record is %+v", k, has[k], rec)
		}
	}
	return cmp.Or(found, s.strayShards())
}

// inventory describes each chunk as the metadata servers know it, and the replicas on the chunk
// servers.
func (s *Sim) inventory() string {
	var out strings.Builder
	for k, rec := range s.records() {
		fmt.Fprintf(&out, "    chunk %v version %d in sync on %v, syncing on %v;", k, rec.Version, rec.Insync, rec.Syncing)
		for _, c := range s.servers {
			if c.store == nil {
				continue
			}
			c.store.Inventory(func(r store.Replica) bool {
				if r.ID.File == k.File && r.ID.Index == k.Index {
					fmt.Fprintf(&out, " %d: version %d state %d cause %d;", c.id, r.Version, r.State, r.Unverified)
				}
				return true
			})
		}
		out.WriteByte('\n')
	}
	return out.String()
}

// compareReplicas reads every chunk from the disks of all its in-sync replicas, and compares them.
func (s *Sim) compareReplicas() {
	room := make([]byte, 0, chunkSize)
	for k, rec := range s.records() {
		s.compareChunk(k, rec, room)
	}
}

// compareChunk compares a chunk's replicas. Reading takes time, in which the leader may begin to
// move the chunk. Its replicas then refuse the old version or leave, so they are read again at the
// new one. Replicas learn of a version or a promotion after it is committed, so they get a second
// to catch up. A difference counts at any version.
func (s *Sim) compareChunk(k fsm.ChunkKey, rec fsm.Chunk, room []byte) {
	compare := func() []error { return append(s.compareData(k, rec, room), s.compareLayers(k, rec)...) }
	lags := func(err error) bool {
		stale, ok := errors.AsType[storeapi.ErrStaleVersion](err)
		awaitsVersion := ok && stale.Have < rec.Version
		return awaitsVersion || errors.Is(err, storeapi.ErrStaleReplica)
	}
	unread := compare()
	if slices.ContainsFunc(unread, lags) {
		time.Sleep(time.Second)
		unread = compare()
	}
	if len(unread) == 0 {
		return
	}
	current := s.records()[k]
	moved := current.Version > rec.Version
	for _, err := range unread {
		_, outdated := errors.AsType[storeapi.ErrStaleVersion](err)
		left := errors.Is(err, storeapi.ErrStaleReplica) || errors.Is(err, storeapi.ErrNoChunk)
		if !moved || !outdated && !left {
			s.wrong("%v; the record has version %d", err, rec.Version)
		}
	}
	if moved {
		s.compareChunk(k, current, room)
	}
}

// compareData compares the current data of a chunk's in-sync replicas, and returns the errors of
// those that it cannot read. A file that a rollback has replaced has no current data: its discarded
// top layer survives only in packs, and compareLayers compares the others.
func (s *Sim) compareData(k fsm.ChunkKey, rec fsm.Chunk, room []byte) (unread []error) {
	var replaced bool
	s.view(func(v *fsm.View) { replaced = v.Node(k.File).GetReplacedBy() != 0 })
	var first []uint32
	for _, c := range s.servers {
		if !slices.Contains(rec.Insync, c.id) {
			continue
		}
		codes, err := c.codes(k, rec.Version, room)
		if err != nil {
			unread = append(unread, fmt.Errorf("chunk %v on %s: %w", k, c.name, err))
		} else if first == nil {
			first = codes
		} else if !replaced && !slices.Equal(first, codes) {
			s.wrong("chunk %v on %s differs from another replica", k, c.name)
		}
	}
	return unread
}

func chunkID(k fsm.ChunkKey) chunk.ID { return chunk.ID{File: k.File, Index: k.Index} }

// codes returns the checksums of a replica's blocks, after it has verified the data.
func (c *chunkServer) codes(k fsm.ChunkKey, version uint64, room []byte) ([]uint32, error) {
	id, codes := chunkID(k), make([]uint32, chunkSize/block.Size)
	data, err := c.store.Read(id, storeapi.Access{Version: version, Layer: 1 << 30, Peer: true}, 0, chunkSize, codes, room)
	if err != nil {
		return nil, err
	}
	for i, code := range codes {
		if !chunk.HasData(code) {
			continue
		}
		if chunk.BlockSum(id, uint32(i), data[:block.Size]) != code {
			return nil, fmt.Errorf("block %d does not match its sum", i)
		}
		data = data[block.Size:]
	}
	return codes, nil
}

// checkState checks the state of every metadata server.
func (s *Sim) checkState() {
	for _, m := range s.mds {
		server := m.running()
		if server == nil { // it could not start, and the seed has failed
			continue
		}
		if err := server.View(func(v *fsm.View) error { return v.Check() }); err != nil {
			s.wrong("%s: %v", m.name, err)
		}
	}
}

// failed handles a failed request, if it did not fail because its process lost the volume.
func (s *Sim) failed(who, format string, args ...any) {
	err := fmt.Errorf(format, args...)
	s.trace.logf(who, "%v", err)
	if errors.Is(err, block.ErrCorrupt) || !s.diskFaults.Load() {
		s.wrong("%s: %v", who, err)
	}
}
