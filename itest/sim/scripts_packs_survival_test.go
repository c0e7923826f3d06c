package sim

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// filledStage is a stage with a volume from createFilled.
type filledStage struct {
	packStage
	client *blockstore.Client
	meta   metapb.MetaClient
}

func withFilled(script func(filledStage)) func(*stage) {
	return func(st *stage) {
		client, meta, stop := st.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
		defer stop()
		s := filledStage{packStage{stage: st}, client, meta}
		f := s.createFilled(client, meta, "/filled")
		s.v = &volume{path: f.Path, file: f.Id}
		script(s)
		_, err := meta.Remove(context.Background(), &metapb.RemoveRequest{Path: f.Path})
		s.need(err)
	}
}

func (s filledStage) info() *metapb.FileInfo {
	f, err := s.meta.Lookup(context.Background(), &metapb.LookupRequest{Path: s.v.path})
	s.need(err)
	return f
}

// awaitInfo is until with fewer calls.
func (s filledStage) awaitInfo(what string, reached func(*metapb.FileInfo) bool) {
	s.until(what, func() bool { time.Sleep(time.Second); return reached(s.info()) })
}

func reportsCondition(f *metapb.FileInfo, code string) bool {
	return slices.ContainsFunc(f.Conditions, func(c *metapb.Condition) bool { return c.Code == code })
}

func (s filledStage) set(a *metapb.Attributes) {
	_, err := s.meta.SetAttributes(context.Background(), &metapb.SetAttributesRequest{Path: s.v.path, Attributes: a})
	s.need(err)
}

// packAs returns the pack and the members once there are so many, and all use it.
func (s filledStage) packAs(a *metapb.Attributes, members int) (p *packpb.Pack, c fsm.Chunk) {
	s.set(a)
	s.until("the chunk is packed", func() bool {
		s.view(func(v *fsm.View) { v.Chunk(fsm.ChunkKey{File: s.v.file}, &c) })
		return len(c.Insync) == members && s.packUsers() == members
	})
	s.view(func(v *fsm.View) { p = v.Packs().Of(fsm.ChunkKey{File: s.v.file})[0] })
	return p, c
}

// overwrite fills some blocks with a byte, in the volume and in its expected content.
func (s filledStage) overwrite(content []byte, first, blocks int64, value byte) {
	dev, err := s.client.Open(context.Background(), s.v.path, blockstore.OpenOptions{})
	s.need(err)
	w := blocktest.Write(first*block.Size, bytes.Repeat([]byte{value}, int(blocks*block.Size)))
	copy(content[w.Offset:], w.Data)
	blocktest.Do(dev, w)
	s.need(errors.Join(w.Err, dev.Close()))
}

func (s filledStage) freeze(name string) (id []byte) {
	id = bytes.Repeat([]byte(name[:1]), fsm.SnapshotIDSize)
	dev, err := s.client.Open(context.Background(), s.v.path, blockstore.OpenOptions{})
	s.need(err)
	_, err = s.meta.Snapshot(context.Background(), &metapb.SnapshotRequest{Paths: []string{s.v.path}, Name: name, Ids: [][]byte{id}})
	s.need(errors.Join(err, dev.Close()))
	return id
}

// expect reads a snapshot, or the volume if the name is empty.
func (s filledStage) expect(snapshot string, content []byte) {
	var dev block.Device
	var err error
	if snapshot == "" {
		dev, err = s.client.Open(context.Background(), s.v.path, blockstore.OpenOptions{})
	} else {
		dev, err = s.client.OpenSnapshot(context.Background(), s.v.path, snapshot)
	}
	s.need(err)
	r := blocktest.Read(0, chunkSize)
	if blocktest.Do(dev, r); r.Err != nil || !bytes.Equal(r.Data, content) {
		s.wrong("%s@%s has the wrong content: %v", s.v.path, snapshot, r.Err)
	}
	s.need(dev.Close())
}

func (s filledStage) startRecovery() error {
	_, err := s.meta.RecoverPacked(context.Background(), &packpb.RecoverRequest{Path: s.v.path})
	return err
}

func (s filledStage) recoverPacked() {
	before := s.info().DataGeneration
	s.need(s.startRecovery())
	s.awaitInfo("the pack is recovered", func(f *metapb.FileInfo) bool { return f.Packing.GetStranded() == 0 })
	if s.info().DataGeneration == before {
		s.wrong("the data generation is still %d", before)
	}
	s.awaitInfo("the loss is cleared", func(f *metapb.FileInfo) bool { return f.LostBlocks == 0 && !reportsCondition(f, "blocks-lost") })
}

// packApart packs the chunk as 2+1, and returns both servers with a replica. It repeats the packing
// until one of them has no shard.
func (s filledStage) packApart() (members []uint32) {
	p, c := s.packAs(&metapb.Attributes{Encoding: "2+1", ReplicasNorm: 1, ReplicasMin: 1}, 2)
	for slices.Contains(p.Servers(), c.Insync[0]) && slices.Contains(p.Servers(), c.Insync[1]) {
		s.encode(packpb.None)
		s.awaitInfo("the chunk is unpacked", func(f *metapb.FileInfo) bool { return f.Packing == nil })
		p, c = s.packAs(&metapb.Attributes{Encoding: "2+1"}, 2)
	}
	return c.Insync
}

// loseServers replaces chunk servers, and calls meanwhile when they are down.
func (s filledStage) loseServers(ids []uint32, meanwhile func()) {
	for _, id := range ids {
		s.kill(s.server(id), false)
	}
	meanwhile()
	time.Sleep(inactive)
	_, err := s.meta.RemoveServers(context.Background(), &metapb.RemoveServersRequest{Ids: ids, Action: metapb.RemoveServersRequest_FORCE})
	s.need(err)
	for _, id := range ids {
		s.replace(s.server(id))
	}
}

// loseReplicas packs the chunk, and drops all servers with a replica.
func (s filledStage) loseReplicas() {
	s.loseServers(s.packApart(), func() {})
	s.awaitInfo("the chunk is recreated", func(f *metapb.FileInfo) bool { return f.LostBlocks > 0 })
	time.Sleep(20 * time.Second) // for some surveys
}

// halfRecover starts a recovery, and calls step when only one of the two members is restored.
func (s filledStage) halfRecover(step func(members []uint32)) {
	var chunk fsm.Chunk
	s.until("the chunk has two members", func() bool {
		s.view(func(v *fsm.View) { v.Chunk(fsm.ChunkKey{File: s.v.file}, &chunk) })
		return len(chunk.Insync) == 2
	})
	late := s.server(chunk.Insync[0])
	await := s.before(func(c *chunkServer, o *packpb.Order) bool { return c == late && o.GetRestore() != nil }, func() {
		time.Sleep(3 * time.Second) // the other member is restored, and the loss is recounted
		step(chunk.Insync)
	})
	s.need(s.startRecovery())
	await()
}

// recoveredAfterLoss loses all replicas of a chunk whose pack has two layers.
func recoveredAfterLoss(s filledStage) {
	content := filled()
	s.freeze("before")
	s.overwrite(content, 1, 3, 'a')
	s.loseReplicas()
	s.overwrite(content, 3, 2, 'b')
	s.freeze("since")
	since := slices.Clone(content)
	s.overwrite(content, 0, 2, 'c')
	s.recoverPacked()
	s.expect("before", filled())
	s.expect("since", since)
	s.expect("", content)
}

// expectRecovering checks that the volume cannot be opened, and still reports its loss.
func (s filledStage) expectRecovering() {
	_, err := s.client.Open(context.Background(), s.v.path, blockstore.OpenOptions{})
	if err == nil || !strings.Contains(err.Error(), "recover-packed") {
		s.wrong("opening a half-restored volume: %v", err)
	}
	if f := s.info(); f.Packing.GetRecovering() != 1 || f.LostBlocks == 0 || !reportsCondition(f, "blocks-lost") {
		s.wrong("the status of a half-restored volume is %v", f)
	}
}

func TestAnInterruptedRecoveryKeepsTheVolumeClosedUntilItIsComplete(t *testing.T) {
	for name, interrupt := range map[string]func(filledStage, []uint32){
		"leader":  func(s filledStage, _ []uint32) { s.killLeader() },
		"members": func(s filledStage, ids []uint32) { s.restart(false, s.server(ids[0]), s.server(ids[1])) },
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withFilled(func(s filledStage) {
				s.loseReplicas()
				s.halfRecover(func(members []uint32) {
					s.expectRecovering()
					interrupt(s, members)
					time.Sleep(3 * time.Second)
					s.expectRecovering()
					s.need(s.startRecovery())
				})
				s.awaitInfo("the recovery is complete", func(f *metapb.FileInfo) bool { return f.Packing.GetStranded() == 0 && f.LostBlocks == 0 })
				s.expect("", filled())
			}))
		})
	}
}

func TestARecoveryDoesNotStartWhileItsShardsAreOffline(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		s.loseReplicas()
		var ids []uint32
		s.view(func(v *fsm.View) { ids = v.Packs().Of(fsm.ChunkKey{File: s.v.file})[0].Servers() })
		s.whileStopped([]*chunkServer{s.server(ids[0]), s.server(ids[1])}, func() {
			time.Sleep(inactive)
			if err := s.startRecovery(); err == nil || !strings.Contains(err.Error(), "too few shards") {
				s.wrong("a recovery from one shard: %v", err)
			}
		})
	}))
}

func TestAStrandedPackStaysUntilAllLostBlocksAreOverwritten(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		s.loseReplicas()
		s.overwrite(filled(), 0, chunkSize/block.Size-1, 'a')
		if time.Sleep(20 * time.Second); s.info().Packing.Stranded != 1 {
			s.wrong("the pack was released while a block is lost")
		}
		s.overwrite(filled(), chunkSize/block.Size-1, 1, 'a')
		s.awaitInfo("the pack is released", func(f *metapb.FileInfo) bool { return f.Packing.Stranded == 0 })
	}))
}

// salvageBadSector loses the first block of a 2+1 pack to I/O errors.
func (s filledStage) salvageBadSector(p *packpb.Pack) (repairDisk func()) {
	c, key := s.server(p.Shards[0].Server), fsm.ShardKey(p.Name(0))
	f, err := c.disk.Open(c.filesOf(key)[0])
	s.need(err)
	size, err := f.Size()
	s.need(errors.Join(err, f.Close()))
	sector := size - (int64(p.ShardBlocks)+indexPage)*block.Size
	c.disk.Fails(func(step disktest.Step) error {
		if k, _ := chunkOf(step.Name); step.Op == disktest.OpRead && k == key && step.Off <= sector && sector < step.Off+step.Length {
			return disk.ErrIO
		}
		return nil
	})
	s.rotShard(p, 2)
	for _, when := range []string{"before", "after"} {
		if lost := s.lostBlocks(s.client, s.v.path); !slices.Equal(lost, []int64{0}) {
			s.wrong("%s the salvage, the blocks %v are lost", when, lost)
		}
		time.Sleep(40 * time.Second)
		s.until("the chunk is salvaged", func() bool { return s.packUsers() == 0 })
	}
	return func() { c.disk.Fails(nil) }
}

func TestBadSectorsCostOneBlockWhichIsRecoveredWithTheDisk(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		p, _ := s.packAs(&metapb.Attributes{Encoding: "2+1"}, 3)
		repairDisk := s.salvageBadSector(p)
		s.need(s.startRecovery())
		s.awaitInfo("the recovery has failed", func(f *metapb.FileInfo) bool { return f.Packing.Recovering == 0 })
		if time.Sleep(20 * time.Second); s.info().Packing.Stranded != 1 || !slices.Equal(s.lostBlocks(s.client, s.v.path), []int64{0}) {
			s.wrong("after a recovery from the bad disk, the volume is %v", s.info())
		}
		repairDisk()
		s.recoverPacked()
		s.expect("", filled())
	}))
}

func TestAMovedDiskLowersWhatAVolumeSurvivesUntilItsDataIsMovedApart(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		_, c := s.packAs(&metapb.Attributes{Encoding: "3+2"}, 3) // every host has a shard
		moved := s.server(c.Insync[0])
		moved.host = s.server(c.Insync[1]).name
		s.restart(false, moved)
		s.awaitInfo("the shared host is reported", func(f *metapb.FileInfo) bool {
			return reportsCondition(f, "domain-shared") && f.Packing.Degraded == 0 && f.Packing.GetSpare() == 1
		})
		s.encode("2+2")
		s.awaitInfo("all is apart", func(f *metapb.FileInfo) bool { return len(f.Conditions) == 0 && f.Packing.GetSpare() == 2 })
	}))
}

func TestABusyChunkGivesUpItsWeakerScheme(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		s.packAs(&metapb.Attributes{Encoding: "2+1"}, 3)
		dev, err := s.client.Open(context.Background(), s.v.path, blockstore.OpenOptions{})
		s.need(err)
		write := func() { blocktest.Do(dev, blocktest.Write(0, filled()[:block.Size])) }
		write()
		await := s.before(func(_ *chunkServer, o *packpb.Order) bool { return o.GetUnpack() != nil }, func() {
			s.awaitInfo("the weaker scheme is reported", func(f *metapb.FileInfo) bool { return reportsCondition(f, "encoding-weaker") })
		})
		s.encode("2+2")
		await()
		s.awaitInfo("the pack is released", func(f *metapb.FileInfo) bool { write(); return f.Packing.Usage.Packs == 0 && len(f.Conditions) == 0 })
		s.need(dev.Close())
	}))
}

func TestRollbacksAndDeletedSnapshotsFreePackedSpace(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		var ids [][]byte
		for _, name := range []string{"a", "b", "c"} {
			ids = append(ids, s.freeze(name))
			s.overwrite(filled(), 0, chunkSize/block.Size, name[0])
		}
		s.packAs(&metapb.Attributes{Encoding: "3+2", Trash: metapb.TrashOff}, 3)
		shrinksTo := func(layers uint64) {
			s.awaitInfo("the pack shrinks", func(f *metapb.FileInfo) bool { return f.Packing.Usage.Data == layers*chunkSize })
		}
		_, err := s.meta.SwitchSnapshot(context.Background(), &metapb.SwitchSnapshotRequest{Id: ids[0]})
		s.need(err)
		shrinksTo(3)
		for i, id := range ids[1:] {
			_, err = s.meta.DeleteSnapshot(context.Background(), &metapb.DeleteSnapshotRequest{Id: id})
			s.need(err)
			shrinksTo(uint64(2 - i))
		}
		s.expect("", filled())
	}))
}

// A pack keeps the layer that a rollback has discarded, and unpacking omits it.
func TestSnapshotsAreEqualWhileARolledBackChunkIsUnpacked(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		id := s.freeze("a")
		s.overwrite(filled(), 0, 1, 'a')
		s.packAs(&metapb.Attributes{Encoding: "3+2", Trash: metapb.TrashOff}, 3)
		await := s.before(s.isSecondUnpack, func() {
			_, err := s.meta.SwitchSnapshot(context.Background(), &metapb.SwitchSnapshotRequest{Id: id})
			s.need(err)
			s.until("the top layer is discarded", func() bool { return s.unmerged() == "" })
			s.compareReplicas()
		})
		s.set(&metapb.Attributes{Encoding: packpb.None})
		await()
		s.expect("", filled())
		s.expect("a", filled())
	}))
}

func TestAFullClusterTellsScatteredDamageFromLostData(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		p, _ := s.packAs(&metapb.Attributes{Encoding: "3+2"}, 3)
		time.Sleep(sweepTimeout / 10)
		s.fillToReserve()
		for number := range 3 {
			s.rotPage(p, number, int64(number))
		}
		if lost := s.lostBlocks(s.client, s.v.path); len(lost) > 0 {
			s.wrong("the blocks %v are lost", lost)
		}
		s.scrub() // the reads may not have touched all damaged shards
		time.Sleep(20 * time.Second)
		if f := s.info(); !reportsCondition(f, "shards-missing") || f.Packing.GetSpare() != 0 {
			s.wrong("with scattered damage, the volume is %v", f)
		}
		s.rotPage(p, 1, 0) // in shards that are known to be damaged
		s.rotPage(p, 2, 0)
		time.Sleep(70 * time.Second) // the last verification holds for a minute, and repairs pause for 5 s
		if f := s.info(); !reportsCondition(f, "shards-unavailable") {
			s.wrong("with a lost stripe, the volume is %v", f)
		}
	}))
}
