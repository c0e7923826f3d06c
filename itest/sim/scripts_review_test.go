package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// reviewStage changes volumes after a copy of the metadata was made, and recovers from that copy.
// The history knows nothing of them.
type reviewStage struct {
	*stage
	ctx    context.Context
	store  *blockstore.Client
	admin  *client.Client
	random *rand.Rand
	all    []*tracked
}

// tracked is a volume with the data that it must have.
type tracked struct {
	s         *reviewStage
	path      string
	file      uint64 // not 0: it was created after the copy, so it is found by this number
	data      []byte
	snapshots []keptSnapshot
	outcome   outcome
	ticket    []byte // of the import or transfer that may open it
	reopen    func() // if not nil, users can open it after a recovery only once this was called
}

type keptSnapshot struct {
	id   []byte
	data []byte
}

// outcome is what a recovery owes a volume besides naming it as doubtful.
type outcome int

const (
	exact    outcome = iota // its data and size
	padded                  // its data, and perhaps zeros after that
	usable                  // any data that can be read and written
	reported                // a condition that says that it has changed
	freed                   // that, and an error for I/O to its first chunk
	named                   // nothing more
	absent                  // nothing: it was deleted before the copy, or created after the recovery
)

func (s *reviewStage) did(_ any, err error) { s.need(err) }

func (s *reviewStage) track(v *tracked) *tracked {
	v.s, s.all = s, append(s.all, v)
	return v
}

// create creates a volume of two chunks, and writes to the first.
func (s *reviewStage) create(path string) *tracked {
	s.did(s.admin.Create(s.ctx, &metapb.CreateRequest{Path: path, Size: 2 * chunkSize, Attributes: attributes(2, 1)}))
	return s.track(&tracked{path: path, data: make([]byte, 2*chunkSize)}).write(0, 16)
}

func (v *tracked) info() *metapb.FileInfo {
	f, err := v.s.admin.Lookup(v.s.ctx, &metapb.LookupRequest{Path: v.path})
	v.s.need(err)
	return f
}

// late marks a volume as created after the copy.
func (v *tracked) late(o outcome) *tracked {
	v.file, v.outcome = v.info().Id, o
	return v
}

func (v *tracked) set(a *metapb.Attributes) *tracked {
	v.s.did(v.s.admin.SetAttributes(v.s.ctx, &metapb.SetAttributesRequest{Path: v.path, Attributes: a}))
	return v
}

func (v *tracked) use(do func(*blockstore.Volume)) {
	dev, err := v.s.store.Open(v.s.ctx, v.path, blockstore.OpenOptions{SetsLength: true, WaitLimit: stepTimeout, Incoming: v.ticket})
	v.s.need(err)
	do(dev)
	if err := dev.Close(); !errors.Is(err, block.ErrLostWrites) && (v.outcome != freed || !errors.Is(err, blockstore.ErrUnclean)) {
		v.s.need(err)
	}
}

func (v *tracked) do(dev block.Device, r *block.Request) {
	if blocktest.Do(dev, r); r.Err != nil {
		v.s.need(fmt.Errorf("%s: %w", v.path, r.Err))
	}
}

func (v *tracked) write(first, blocks int64) *tracked {
	w := blocktest.Write(first*block.Size, bytes.Repeat([]byte{byte(1 + v.s.random.IntN(255))}, int(blocks*block.Size)))
	copy(v.data[w.Offset:], w.Data)
	v.use(func(dev *blockstore.Volume) { v.do(dev, w) })
	return v
}

func (v *tracked) trim(first, blocks int64) *tracked {
	clear(v.data[first*block.Size : (first+blocks)*block.Size])
	v.use(func(dev *blockstore.Volume) {
		v.do(dev, blocktest.Zero(block.Discard, first*block.Size, blocks*block.Size))
	})
	return v
}

func (v *tracked) read() []byte {
	var r *block.Request
	v.use(func(dev *blockstore.Volume) {
		r = blocktest.Read(0, dev.Size())
		for at := int64(0); at < dev.Size(); at += chunkSize {
			part := blocktest.Read(at, min(chunkSize, dev.Size()-at))
			v.do(dev, part)
			copy(r.Data[at:], part.Data)
		}
	})
	return r.Data
}

func (v *tracked) resize(size int) *tracked {
	v.s.did(v.s.admin.Resize(v.s.ctx, &metapb.ResizeRequest{Path: v.path, Size: uint64(size)}))
	v.data = append(v.data, make([]byte, size-len(v.data))...)
	return v
}

// setLength changes the size as a mount does.
func (v *tracked) setLength(size int) *tracked {
	v.use(func(dev *blockstore.Volume) { v.s.need(dev.SetLength(v.s.ctx, int64(size), int64(size), time.Now())) })
	v.data = append(v.data, make([]byte, max(size-len(v.data), 0))...)[:size]
	return v
}

func (v *tracked) snapshot() *tracked {
	id := fmt.Appendf(nil, "snapshot%08d", v.s.Sim.next(&v.s.snapshotIDs))
	v.use(func(*blockstore.Volume) {
		v.s.did(v.s.admin.Snapshot(v.s.ctx, &metapb.SnapshotRequest{Paths: []string{v.path}, Ids: [][]byte{id}, Name: string(id)}))
	})
	v.snapshots = append(v.snapshots, keptSnapshot{id, slices.Clone(v.data)})
	return v
}

func (v *tracked) deleteNewest() *tracked {
	last := len(v.snapshots) - 1
	v.s.did(v.s.admin.DeleteSnapshot(v.s.ctx, &metapb.DeleteSnapshotRequest{Id: v.snapshots[last].id}))
	v.snapshots = v.snapshots[:last]
	return v
}

func (v *tracked) rollBack(to int) *tracked {
	v.s.did(v.s.admin.SwitchSnapshot(v.s.ctx, &metapb.SwitchSnapshotRequest{Id: v.snapshots[to].id, File: v.info().Id}))
	v.data = slices.Clone(v.snapshots[to].data)
	return v
}

// clone clones the newest snapshot.
func (v *tracked) clone(path string) *tracked {
	from := v.snapshots[len(v.snapshots)-1]
	v.s.did(v.s.admin.Clone(v.s.ctx, &metapb.CloneRequest{Path: v.path, Snapshot: string(from.id), NewPath: path, Attributes: attributes(2, 1)}))
	return v.s.track(&tracked{path: path, data: slices.Clone(from.data)})
}

func (v *tracked) flatten() *tracked {
	v.use(func(*blockstore.Volume) {
		v.s.did(v.s.admin.Flatten(v.s.ctx, &metapb.FlattenRequest{Path: v.path}))
		v.s.until("the clone is flattened", func() bool { return v.info().Parent == nil })
	})
	return v
}

func (v *tracked) remove(o outcome) *tracked {
	v.s.did(v.s.admin.Remove(v.s.ctx, &metapb.RemoveRequest{Path: v.path, Defer: true}))
	v.outcome = o
	return v
}

func (s *reviewStage) rename(from, to string, how metapb.RenameRequest_How) {
	s.did(metapb.NewFilesClient(s.admin).Rename(s.ctx, &metapb.RenameRequest{Folder: fsm.Root, Name: from[1:], NewFolder: fsm.Root, NewName: to[1:], How: how}))
}

// trashEntry returns the ID of a path's entry in the trash, or 0.
func (s *reviewStage) trashEntry(path string) uint64 {
	list, err := metapb.NewTrashClient(s.admin).ListTrash(s.ctx, &metapb.ListTrashRequest{Path: "/"})
	s.need(err)
	for _, e := range list.Entries {
		if e.Path == path {
			return e.Id
		}
	}
	return 0
}

func (s *reviewStage) restore(path string, inPlace bool) {
	s.did(metapb.NewTrashClient(s.admin).RestoreTrash(s.ctx, &metapb.RestoreTrashRequest{Id: s.trashEntry(path), InPlace: inPlace}))
}

// smallFile creates a file of one block that is stored in the metadata.
func (s *reviewStage) smallFile(path string) *tracked {
	files, content := metapb.NewFilesClient(s.admin), bytes.Repeat([]byte{7}, block.Size)
	made, err := files.MakeInode(s.ctx, &metapb.MakeInodeRequest{Folder: fsm.Root, Name: path[1:], Mode: 0o600, Token: s.random.Uint64()})
	s.need(err)
	v := s.track(&tracked{path: path, data: content}).set(&metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1})
	s.did(files.WriteContent(s.ctx, &metapb.WriteContentRequest{Id: made.Id, Revision: made.Revision, Content: content, Client: s.store.Self()}))
	return v
}

// replicas returns the names of all replicas and complete shards on the running servers. A rebuild
// that fails deletes the incomplete shard that it has created.
func (s *reviewStage) replicas() map[string]bool {
	all := map[string]bool{}
	for _, c := range s.servers {
		c.store.Inventory(func(r store.Replica) bool {
			if !packpb.IsShard(r.ID.File) || r.Version == packpb.ShardComplete {
				all[fmt.Sprint(c.id, " ", r.ID)] = true
			}
			return true
		})
	}
	return all
}

// stored reports whether any server has the first chunk of a file.
func (s *reviewStage) stored(file uint64) bool {
	suffix := fmt.Sprint(" ", chunk.ID{File: file})
	return slices.ContainsFunc(slices.Collect(maps.Keys(s.replicas())), func(name string) bool { return strings.HasSuffix(name, suffix) })
}

func (s *reviewStage) await(what string, reached func() bool) {
	s.until(what, func() bool { time.Sleep(time.Second); return reached() })
}

// replaceServer moves all replicas off a server, removes it, and adds a new one. It returns the ID
// of the old one.
func (s *reviewStage) replaceServer(c *chunkServer) uint32 {
	old := c.id
	s.need(s.remove(c, metapb.RemoveServersRequest_RELEASE))
	s.await("the server has left", func() (left bool) {
		s.view(func(v *fsm.View) { left = v.Server(old).GetDropped() })
		return left
	})
	s.replace(c)
	s.await("the new server is up", func() bool { return s.isUp(c) })
	return old
}

func (s *reviewStage) status() *metapb.StatusReply {
	reply, err := s.admin.Status(s.ctx, &metapb.StatusRequest{})
	s.need(err)
	return reply
}

// recoverCopy recovers from the copy of the first metadata server, while one chunk server is down
// and another was removed. The metadata waits for the late one only if it knows it.
func (s *reviewStage) recoverCopy(removed uint32, late *chunkServer) {
	s.look()
	for _, m := range s.mds {
		m.stop()
	}
	s.kill(late, false)
	s.need(errors.Join(s.mds[0].restore(), s.mds[0].copyFolder()))
	s.recoverAlone(s.random, s.mds[0])
	s.losses.restored()
	s.untilDone("admin", "drops the removed server", func() error {
		return s.ask(func(ctx context.Context, m metapb.MetaClient) error {
			_, err := m.RemoveServers(ctx, &metapb.RemoveServersRequest{Ids: []uint32{removed}, Action: metapb.RemoveServersRequest_FORCE})
			return err
		})
	})
	verified, known := func() bool { return !s.status().Verifying }, false
	s.view(func(v *fsm.View) { known = v.Server(late.id) != nil })
	if !known {
		s.await("the metadata is verified without the new server", verified)
	} else if s.acceptRecovery() == nil {
		s.wrong("the recovery was accepted before all chunk servers had reported")
	}
	s.need(late.back())
	s.await("the metadata is verified", verified)
}

// check compares all volumes with what they must have.
func (s *reviewStage) check(when string, doubtful bool) {
	s.checkNames(when, doubtful)
	for _, v := range s.all {
		if v.outcome <= usable {
			v.compare(when, doubtful)
		} else if v.outcome == freed {
			v.expectFailure(when)
		}
	}
}

// checkNames checks the state, and which volumes the status names.
func (s *reviewStage) checkNames(when string, doubtful bool) {
	s.view(func(v *fsm.View) {
		if err := v.Check(); err != nil {
			s.wrong("%s: %v", when, err)
		}
	})
	names := map[string]metapb.Condition_Severity{}
	for _, c := range s.status().Conditions {
		for _, name := range c.Objects {
			if c.Code == "volume-doubtful" {
				names["/"+strings.TrimSuffix(name, fsm.DeletedSuffix)] = c.Severity
			}
		}
	}
	for _, v := range s.all {
		if v.outcome == absent {
			continue
		}
		was := v.path
		if v.file != 0 {
			s.view(func(view *fsm.View) { v.path = view.Path(view.VolumeOf(v.file)) })
		}
		severity, listed := names[v.path]
		if listed != doubtful || doubtful && (v.outcome == reported || v.outcome == freed) && severity != metapb.Condition_DEGRADED {
			s.wrong("%s, %s (%s) is doubtful: %t, %v", when, v.path, was, listed, severity)
		}
	}
}

// compare also writes, so that the next comparison shows whether the volume keeps writes.
func (v *tracked) compare(when string, doubtful bool) {
	if reportsCondition(v.info(), "volume-doubtful") != doubtful {
		v.s.wrong("%s, %s has the conditions %v", when, v.path, v.info().Conditions)
	}
	if v.reopen != nil {
		v.reopen()
	}
	got := v.read()
	if v.outcome == usable {
		v.data = slices.Clone(got)
	}
	if v.outcome == padded {
		v.data = append(v.data, make([]byte, max(len(got)-len(v.data), 0))...)
	}
	if !bytes.Equal(got, v.data) {
		v.s.wrong("%s, %s has %d bytes that differ from the %d expected", when, v.path, len(got), len(v.data))
	}
	v.outcome = exact
	v.write(0, 1)
}

// expectFailure checks that I/O does not wait for chunks that no server has.
func (v *tracked) expectFailure(when string) {
	v.use(func(dev *blockstore.Volume) {
		for _, r := range []*block.Request{blocktest.Read(0, block.Size), blocktest.Write(0, make([]byte, block.Size))} {
			if blocktest.Do(dev, r); !errors.Is(r.Err, block.ErrIO) || !strings.Contains(r.Err.Error(), "delete it again") {
				v.s.wrong("%s, I/O to %s ends with %v", when, v.path, r.Err)
			}
		}
	})
}

// removeAll deletes the volumes, of which some cannot be read, with their trash.
func (s *reviewStage) removeAll() {
	s.removeMirrors()
	s.await("all volumes are deleted", func() bool {
		list, err := s.admin.List(s.ctx, &metapb.ListRequest{Path: "/"})
		s.need(err)
		list.Files = slices.DeleteFunc(list.Files, func(f *metapb.FileInfo) bool { return s.volumeOf(f.Id) != nil })
		for _, f := range list.Files {
			_, _ = s.admin.Remove(s.ctx, &metapb.RemoveRequest{Path: f.Path, Force: true}) // a parent follows in a later round
		}
		trash := metapb.NewTrashClient(s.admin)
		entries, err := trash.ListTrash(s.ctx, &metapb.ListTrashRequest{Path: "/"})
		s.need(err)
		for _, e := range entries.Entries {
			_, _ = trash.PurgeTrash(s.ctx, &metapb.PurgeTrashRequest{Ids: []uint64{e.Id}})
		}
		return len(list.Files)+len(entries.Entries) == 0
	})
}

// missAll plays all missed changes, and the recoveries from the copy that was made before them.
func missAll(s *reviewStage) {
	s.configure(packEverything)
	s.pair()
	var later []func()
	for _, c := range slices.Concat(missedChanges, missedTransfers) {
		later = append(later, c.prepare(s, "/"+c.name))
	}
	time.Sleep(voting)
	s.mds[0].stop()
	s.need(s.mds[0].copyFolder())
	order := s.random.Perm(len(s.servers))
	added, late := s.servers[order[0]], s.servers[order[1]]
	removed := s.replaceServer(added)
	for _, change := range later {
		change()
	}
	time.Sleep(2 * inactive)   // for merges and sweeps
	if s.options.Seed%2 == 0 { // a recovery that misses the new server must not spoil the next one
		s.recoverCopy(removed, added)
		time.Sleep(20 * time.Second)
	}
	s.recoverCopy(removed, late)
	had := s.replicas()
	s.check("after the recovery", true)
	s.create("/between").late(padded).write(wholeChunk, 1)
	s.recoverCopy(removed, late)
	s.check("after the second recovery", true)
	s.create("/expired").set(&metapb.Attributes{Trash: 1}).remove(absent)
	unmerged := s.create("/unmerged").snapshot().deleteNewest()
	unmerged.outcome = absent
	s.mds[0].stop()
	s.need(s.mds[0].start())
	time.Sleep(22 * time.Second) // longer than the grace period of replicas
	s.checkNames("with a new leader", true)
	has := s.replicas()
	if maps.DeleteFunc(had, func(name string, _ bool) bool { return has[name] }); len(had) > 0 {
		s.wrong("replicas were deleted before the acceptance: %q", slices.Sorted(maps.Keys(had)))
	}
	expectWork := func(done bool) {
		if expired, merged := s.trashEntry("/expired") == 0, len(unmerged.info().Layers) == 1; expired != done || merged != done {
			s.wrong("accepted: %t, but the trash has expired: %t, and the snapshot is merged: %t", done, expired, merged)
		}
	}
	expectWork(false)
	s.need(s.acceptRecovery())
	time.Sleep(10 * time.Second)
	expectWork(true)
	s.check("after the acceptance", false)
	s.removeAll()
	s.await("everything is freed", func() bool { return len(s.replicas()) == 0 })
}

func withReview(script func(*reviewStage)) func(*stage) {
	return func(st *stage) {
		store, admin, stop := st.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
		defer stop()
		script(&reviewStage{stage: st, ctx: context.Background(), store: store, admin: admin, random: rand.New(rand.NewPCG(st.options.Seed, 13))})
	}
}

func TestVolumesAreExactOrDoubtfulAfterAnyMissedChange(t *testing.T) {
	for _, seed := range seeds(t, 1) {
		playWithoutFindings(t, seed, withReview(missAll))
	}
}

// A server that was created after the copy, and is down during the recovery, keeps its replicas
// through an acceptance and a restart of the leader. A recovery of the current metadata finds them.
func TestALateChunkServerKeepsItsDataForAnotherRecovery(t *testing.T) {
	playWithoutFindings(t, 1, withReview(func(s *reviewStage) {
		time.Sleep(voting)
		s.mds[0].stop()
		s.need(s.mds[0].copyFolder())
		late := s.servers[0]
		removed := s.replaceServer(late)
		var only *tracked
		for i := 0; only == nil; i++ {
			path := fmt.Sprint("/single", i)
			s.did(s.admin.Create(s.ctx, &metapb.CreateRequest{Path: path, Size: chunkSize, Attributes: attributes(1, 1)}))
			v := (&tracked{s: s, path: path, data: make([]byte, chunkSize)}).write(0, 4).late(exact)
			if s.replicas()[fmt.Sprint(late.id, " ", chunk.ID{File: v.file})] {
				only = s.track(v)
			}
		}
		s.recoverCopy(removed, late)
		expectCondition := func(when string) {
			time.Sleep(30 * time.Second) // longer than the grace period of replicas
			if !slices.ContainsFunc(s.status().Conditions, func(c *metapb.Condition) bool { return c.Code == "chunk-server-unknown" }) {
				s.wrong("%s, the status does not name the late server", when)
			}
		}
		if expectCondition("after the recovery"); s.acceptRecovery() == nil {
			s.wrong("the recovery was accepted while the late server was running")
		}
		s.kill(late, false)
		s.await("the recovery is accepted", func() bool { return s.acceptRecovery() == nil })
		s.need(late.back())
		s.mds[0].stop()
		s.need(s.mds[0].start())
		expectCondition("after the acceptance")

		s.mds[0].stop()
		s.recoverAlone(s.random, s.mds[0])
		s.await("the metadata is verified", func() bool { return !s.status().Verifying })
		s.check("after the second recovery", true)
		s.need(s.acceptRecovery())
		s.removeAll()
	}))
}

// heldUntilAccepted gives the cluster each kind of work that deletes data after a recovery.
func heldUntilAccepted(s *reviewStage) {
	const window = 30 * time.Second // in which all of it gets done
	s.configure(packEverything)
	snapshotted, packed, deleted := s.create("/snapshotted"), s.create("/packed"), s.create("/deleted")
	unpacked := s.create("/unpacked").write(0, wholeChunk)
	parent := s.create("/parent").write(0, wholeChunk).write(wholeChunk, wholeChunk).snapshot()
	clone, parentFile, deletedFile := parent.clone("/clone"), parent.info().Id, deleted.info().Id
	recoverMeta := s.leaveBehind()
	snapshotted.snapshot().write(0, 1)
	packed.packAs("2+1")
	s.look()
	recoverMeta()
	s.await("the metadata is verified", func() bool { return !s.status().Verifying })
	unpacked.set(&metapb.Attributes{Encoding: "2+1"})
	deleted.remove(absent)
	parent.remove(absent)
	clone.write(0, wholeChunk).write(wholeChunk, 8)
	s.create("/trashed").set(&metapb.Attributes{Trash: 15}).remove(absent)
	hasPack := func(v *tracked) (has bool) {
		key := fsm.ChunkKey{File: v.info().Id}
		s.view(func(view *fsm.View) { has = len(view.Packs().Of(key)) > 0 })
		return has
	}
	expect := func(accepted bool) {
		for what, done := range map[string]bool{
			"a snapshot that the metadata lacks is merged": len(snapshotted.info().Layers) == 1,
			"a volume without its encoding is unpacked":    !hasPack(packed),
			"a volume is packed":                           hasPack(unpacked),
			"replicas are deleted":                         !s.stored(deletedFile),
			"a parent is compacted":                        !s.stored(parentFile) || clone.info().Parent.GetFile() != parentFile,
			"the trash has expired":                        s.trashEntry("/trashed") == 0,
		} {
			if done != accepted {
				s.wrong("accepted: %t, but %s: %t", accepted, what, done)
			}
		}
	}
	time.Sleep(window)
	expect(false)
	s.need(s.acceptRecovery())
	if time.Sleep(12 * time.Second); s.trashEntry("/trashed") == 0 {
		s.wrong("the acceptance has not restarted the retention of the trash")
	}
	time.Sleep(window - 12*time.Second)
	expect(true)
}

func (s *reviewStage) configure(set map[string]string) { packStage{stage: s.stage}.configure(set) }
