package sim

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// packStage is a stage with a volume of three replicas whose first chunk has data.
type packStage struct {
	*stage
	v *volume
}

func withPacks(script func(packStage)) func(*stage) {
	return func(s *stage) {
		p := packStage{s, s.volumes[0]}
		p.configure(packEverything)
		s.prepared(p.v, 0)
		script(p)
		s.onOrder.Store(nil)
	}
}

func (s packStage) configure(set map[string]string) {
	s.need(s.ask(func(ctx context.Context, admin metapb.MetaClient) error {
		_, err := admin.SetConfig(ctx, &metapb.SetConfigRequest{Set: set})
		return err
	}))
}

func (s packStage) encode(encoding string) {
	s.need(s.ask(func(ctx context.Context, admin metapb.MetaClient) error {
		_, err := admin.SetAttributes(ctx, &metapb.SetAttributesRequest{Path: s.v.path, Attributes: &metapb.Attributes{Encoding: encoding}})
		return err
	}))
}

// packs returns the packs of the first chunk, and how many members use any.
func (s packStage) packs() (all []*packpb.Pack, users int) {
	k := fsm.ChunkKey{File: s.v.file}
	s.view(func(v *fsm.View) { all = v.Packs().Of(k) })
	for _, c := range s.members(s.v, 0) {
		if c.packsInUse()[k] != 0 {
			users++
		}
	}
	return all, users
}

func (s packStage) awaitPacked() *packpb.Pack {
	s.until("the chunk is packed", func() bool { all, users := s.packs(); return len(all) == 1 && users == 3 })
	all, _ := s.packs()
	return all[0]
}

func (s packStage) pack() *packpb.Pack {
	s.encode("3+2")
	return s.awaitPacked()
}

func (s packStage) awaitUnpacked() {
	s.until("the chunk is unpacked", func() bool { all, users := s.packs(); return len(all)+users == 0 })
}

// before runs a step when the first order that is selected has been sent. All such orders wait for
// it. The function that before returns waits until it is done.
func (s packStage) before(selects func(*chunkServer, *packpb.Order) bool, step func()) (await func()) {
	arrived, done := make(chan struct{}), make(chan struct{})
	arrive := sync.OnceFunc(func() { close(arrived) })
	s.onOrder.Store(new(func(c *chunkServer, o *packpb.Order) {
		if selects(c, o) {
			arrive()
			<-done
		}
	}))
	return func() {
		defer close(done)
		s.until("the order is sent", func() bool { return isClosed(arrived) })
		step()
	}
}

func isAdopt(_ *chunkServer, o *packpb.Order) bool { return o.GetAdopt() != nil }

// use opens the volume for some requests, and closes it.
func (s packStage) use(requests func(*actor)) {
	a := s.open(s.v, nil)
	a.does(func() { requests(a) })
	a.closes()
}

func (s packStage) write(blocks ...int64) { s.use(func(a *actor) { a.writes(0, blocks...)() }) }

// writeAll fills the first chunk. A pack of a few blocks saves no space, and is unpacked as soon as
// a replica is in the activity log.
func (s packStage) writeAll() (blocks []int64) {
	for b := range int64(chunkSize / block.Size) {
		blocks = append(blocks, b)
	}
	s.write(blocks...)
	return blocks
}

func (s packStage) snapshot() {
	s.use(func(*actor) {
		_, err := s.takeSnapshot(s.v)
		if err != nil {
			s.wrong("no snapshot: %v", err)
		}
	})
}

// restart kills servers, or cuts their power, and starts them again.
func (s packStage) restart(power bool, servers ...*chunkServer) {
	var all sync.WaitGroup
	for _, c := range servers {
		all.Go(func() { s.kill(c, power) })
	}
	all.Wait()
	for _, c := range servers {
		s.need(c.back())
	}
}

// writtenBeforeAdoption writes when the pack is complete, and the replicas are about to be emptied.
func writtenBeforeAdoption(s packStage) {
	await := s.before(isAdopt, func() { s.write(1) })
	s.encode("3+2")
	await()
	s.awaitPacked()
}

// packedWhileOpen does the same with a writer whose chunk has been in the activity log all along.
func packedWhileOpen(s packStage) {
	a := s.open(s.v, nil)
	a.does(a.writes(0, 1))
	await := s.before(isAdopt, func() { a.does(a.writes(0, 2), a.flush) })
	s.encode("3+2")
	await()
	time.Sleep(time.Second)
	a.does(a.reads(0, hot...))
}

// snapshotBeforeSeal makes the leader's list of layers outdated.
func snapshotBeforeSeal(s packStage) {
	await := s.before(func(_ *chunkServer, o *packpb.Order) bool { return o.GetSeal() != nil }, func() {
		s.snapshot()
		s.write(0, 1)
	})
	s.encode("3+2")
	await()
	s.awaitPacked()
}

func powerCutAfterPacking(s packStage) {
	s.pack()
	s.restart(true, s.servers...)
}

// adoptedByOne leaves one replica with the pack and two without, while the chunk is in use.
func adoptedByOne(s packStage) {
	first := s.members(s.v, 0)[0]
	var a *actor
	await := s.before(func(c *chunkServer, o *packpb.Order) bool { return c != first && isAdopt(c, o) }, func() {
		s.until("one replica is emptied", func() bool { _, users := s.packs(); return users == 1 })
		a = s.open(s.v, first)
		a.does(a.writes(0, 1))
	})
	s.encode("3+2")
	await()
	time.Sleep(time.Second)
	if s.checkPacks(); !s.hasFound() {
		a.does(a.reads(0, hot...))
	}
}

func (s packStage) replaceFirstReplica() {
	gone := s.members(s.v, 0)[0]
	s.kill(gone, false)
	s.until("the replica is rebuilt", func() bool { return !s.isMember(s.v, 0, gone) && len(s.members(s.v, 0)) == 3 })
	s.need(gone.back())
}

func rebuiltAbovePack(s packStage) {
	s.pack()
	s.replaceFirstReplica()
	s.compareReplicas()
}

func partlyWrittenAbovePack(s packStage) {
	s.pack()
	s.use(func(a *actor) {
		a.put(3, 2, false)
		a.clear(block.WriteZeroes, 97*blockSectors+1, 2)
		a.put(blockSectors+1, 1, false) // a block that the pack lacks
	})
}

// tornAbovePack cuts the power during writes to blocks that were discarded since they were packed.
func tornAbovePack(s packStage) {
	blocks := s.writeAll()
	s.pack()
	cuts := 3
	if s.options.LeftOut != 0 { // only about one power cut in ten exposes the planted bug
		cuts = 16
	}
	for range cuts {
		s.tearAfterDiscard(blocks[:len(blocks)/8])
	}
}

// tearAfterDiscard zeroes the first blocks of the volume, and cuts the power after writing them
// again.
func (s packStage) tearAfterDiscard(blocks []int64) {
	a := s.open(s.v, nil)
	a.does(func() { a.clear(block.WriteZeroes, 0, int64(len(blocks))*block.Size/block.SectorSize) }, a.flush)
	s.bypass.Store(new(true))
	for _, c := range s.servers {
		c.disk.Forgets(false)
	}
	s.restart(false, s.servers...) // which empties the journals
	a.does(a.reads(0, 0))
	s.until("the chunk is whole", func() bool { return len(s.members(s.v, 0)) == 3 })
	a.does(a.writes(0, blocks...))
	a.dies(true)
	s.restart(true, s.servers...)
	s.use(func(a *actor) { a.reads(0, blocks...)() })
}

func writtenAfterDirectReads(s packStage) {
	s.pack()
	a := s.open(s.v, nil)
	for range 3 {
		a.does(a.reads(0, few...))
		time.Sleep(100 * time.Millisecond)
	}
	a.does(a.writes(0, 97), a.reads(0, few...))
}

func unpackedAfterWrites(s packStage) {
	s.pack()
	await := s.before(func(_ *chunkServer, o *packpb.Order) bool { return o.GetUnpack() != nil }, func() { s.write(0, 1) })
	s.encode(packpb.None)
	await()
	s.awaitUnpacked()
}

// readWhileUnpacking reads a block of which the pack has two versions.
func readWhileUnpacking(s packStage) {
	s.snapshot()
	s.write(few...)
	s.pack()
	s.configure(map[string]string{"mds.wd.recovery_rate": "4096"})
	s.encode(packpb.None)
	a := s.open(s.v, nil)
	s.until("the chunk is unpacked", func() bool {
		a.does(a.reads(0, few...))
		time.Sleep(200 * time.Millisecond)
		all, _ := s.packs()
		return len(all) == 0
	})
	s.configure(map[string]string{"mds.wd.recovery_rate": "0"})
}

func powerCutAfterUnpacking(s packStage) {
	s.pack()
	await := s.before(s.isSecondUnpack, func() {
		for _, c := range s.members(s.v, 0) {
			if c.packsInUse()[fsm.ChunkKey{File: s.v.file}] == 0 {
				s.restart(true, c)
			}
		}
	})
	s.encode(packpb.None)
	await()
	s.awaitUnpacked()
}

// Each server dies at a random operation of its disk, shortly after the order has reached it.
func TestPowerCutsAtEachStepOfAConversionLoseNothing(t *testing.T) {
	steps := map[string]func(*packpb.Order) bool{
		"seal":   func(o *packpb.Order) bool { return o.GetSeal() != nil },
		"write":  func(o *packpb.Order) bool { return o.GetWrite() != nil },
		"adopt":  func(o *packpb.Order) bool { return o.GetAdopt() != nil },
		"unpack": func(o *packpb.Order) bool { return o.GetUnpack() != nil },
	}
	for name, selects := range steps {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 2, withPacks(func(s packStage) {
				s.snapshot()
				s.write(0, 1)
				s.pack()
				s.write(2, 97)
				for _, c := range s.servers {
					c.disk.Forgets(false)
				}
				await := s.before(func(_ *chunkServer, o *packpb.Order) bool { return selects(o) }, func() {})
				if name == "unpack" {
					s.encode(packpb.None)
				}
				await()
				s.restart(true, s.servers...)
				s.encode(packpb.None)
				s.awaitUnpacked()
			}))
		})
	}
}

func TestEveryPairOfServersCanBeLostFromAPackedVolume(t *testing.T) {
	playWithoutFindings(t, 1, withPacks(func(s packStage) {
		s.configure(map[string]string{"mds.wd.offline_tout": "1h"})
		s.write(hot...)
		s.snapshot()
		s.write(1, 98)
		s.pack()
		for i, first := range s.servers {
			for _, second := range s.servers[:i] {
				s.kill(first, true)
				s.kill(second, true)
				time.Sleep(inactive)
				s.use(func(a *actor) { a.reads(0, hot...)() })
				s.readSnapshots()
				s.need(first.back())
				s.need(second.back())
				s.until("the chunk is whole", func() bool { return len(s.members(s.v, 0)) == 3 })
			}
		}
	}))
}

// rotShard damages the first page of a shard's body.
func (s packStage) rotShard(p *packpb.Pack, number int) { s.rotPage(p, number, 0) }

// indexPage is the first page of a shard, counted from the start of its body.
const indexPage = -256

// rotPage inverts a byte in a page of a shard, so a second call undoes the damage.
func (s packStage) rotPage(p *packpb.Pack, number int, page int64) {
	c := s.server(p.Shards[number].Server)
	for _, name := range c.filesOf(fsm.ShardKey(p.Name(number))) {
		f, err := c.disk.Open(name)
		s.need(err)
		size, err := f.Size()
		s.need(err)
		b, at := make([]byte, 1), size-(int64(p.ShardBlocks)+indexPage-page)*block.Size+9
		_, err = f.ReadAt(b, at)
		s.need(err)
		_, err = f.WriteAt([]byte{^b[0]}, at)
		s.need(errors.Join(err, f.Sync(), f.Close()))
	}
}

func TestDamagedShardsAreRebuiltWhenTheyAreRead(t *testing.T) {
	playWithoutFindings(t, 1, withPacks(func(s packStage) {
		old := s.pack()
		s.rotShard(old, 0)
		s.rotShard(old, 1)
		s.until("both shards have new copies", func() bool {
			s.use(func(a *actor) { a.reads(0, few...)() })
			time.Sleep(time.Second)
			all, _ := s.packs()
			return all[0].Identity.Id == old.Identity.Id && all[0].Shards[0].Copy > 0 && all[0].Shards[1].Copy > 0
		})
	}))
}

func TestBlocksWithTooFewShardsFailAndTheRestIsSalvaged(t *testing.T) {
	playWithoutFindings(t, 1, func(st *stage) {
		s := packStage{stage: st}
		client, meta, stop := s.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
		defer stop()
		f, p := s.createPacked(client, meta)
		time.Sleep(time.Second)
		for _, number := range []int{0, 3, 4} {
			s.rotShard(p, number)
		}
		for _, when := range []string{"before", "after"} {
			if lost := s.lostBlocks(client, f.Path); !slices.Equal(lost, []int64{0}) {
				s.wrong("%s the salvage, the blocks %v are lost", when, lost)
			}
			time.Sleep(2 * time.Minute)
		}
		now, err := meta.Lookup(context.Background(), &metapb.LookupRequest{Path: f.Path})
		if s.need(err); now.LostBlocks != 1 || now.Packing.GetDegraded() > 0 {
			s.wrong("the volume is %v", now)
		}
		_, err = meta.Remove(context.Background(), &metapb.RemoveRequest{Path: f.Path})
		s.need(err)
	})
}

// filled returns the content of a volume from createFilled.
func filled() []byte {
	data := make([]byte, chunkSize)
	fillSectors(data, 1, 0)
	return data
}

// createFilled creates a volume of one full chunk, which the history knows nothing of.
func (s packStage) createFilled(client *blockstore.Client, meta metapb.MetaClient, path string) *metapb.FileInfo {
	f, err := meta.Create(context.Background(), &metapb.CreateRequest{Path: path, Size: chunkSize, Attributes: attributes(3, 2)})
	s.need(err)
	dev, err := client.Open(context.Background(), path, blockstore.OpenOptions{})
	s.need(err)
	w := blocktest.Write(0, filled())
	blocktest.Do(dev, w)
	s.need(errors.Join(w.Err, dev.Close()))
	return f
}

// lostBlocks reads a volume from createFilled block by block.
func (s packStage) lostBlocks(client *blockstore.Client, path string) (lost []int64) {
	dev, err := client.Open(context.Background(), path, blockstore.OpenOptions{})
	s.need(err)
	want := filled()
	for b := range int64(chunkSize / block.Size) {
		r := blocktest.Read(b*block.Size, block.Size)
		switch blocktest.Do(dev, r); {
		case errors.Is(r.Err, block.ErrLostData):
			lost = append(lost, b)
		case r.Err != nil || !bytes.Equal(r.Data, want[r.Offset:][:block.Size]):
			s.wrong("block %d of %s is wrong: %v", b, path, r.Err)
		}
	}
	s.need(dev.Close())
	return lost
}

func TestAFullClusterGetsSpaceBackByTrimmingPackedData(t *testing.T) {
	playWithoutFindings(t, 1, func(st *stage) {
		s := packStage{stage: st}
		client, meta, stop := s.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
		defer stop()
		f := s.createFilled(client, meta, "/full")
		s.v = &volume{path: f.Path, file: f.Id}
		stored := func() (bytes uint64) {
			s.view(func(v *fsm.View) { bytes = v.Packs().Usage(f.Id).Stored })
			return bytes
		}
		for _, c := range s.servers { // so that the reserve is larger than a shard
			ballast, err := c.disk.Create(c.dir + "/ballast")
			s.need(err)
			_, err = ballast.WriteAt(make([]byte, 48<<20), 0)
			s.need(errors.Join(err, ballast.Close()))
		}
		s.encode("3+2")
		s.until("the chunk is packed", func() bool { return stored() > chunkSize })
		time.Sleep(sweepTimeout / 10)
		s.fillToReserve()
		_, err := meta.SetAttributes(context.Background(), &metapb.SetAttributesRequest{Path: f.Path, Attributes: &metapb.Attributes{Encoding: packpb.None},
			Check: packpb.Check_SAFE})
		if err == nil {
			s.wrong("unpacking is accepted in a full cluster")
		}
		s.encode(packpb.None) // unchecked, as if the cluster had filled up afterward
		s.until("the lack of space is reported", func() bool {
			now, _ := meta.Lookup(context.Background(), &metapb.LookupRequest{Path: f.Path})
			return strings.Contains(now.GetPacking().GetObstacle(), "free space")
		})
		s.encode("3+2")
		dev, err := client.Open(context.Background(), f.Path, blockstore.OpenOptions{})
		s.need(err)
		trim := &block.Request{Op: block.Discard, Length: chunkSize / 4 * 3}
		blocktest.Do(dev, trim)
		s.need(errors.Join(trim.Err, dev.Close()))
		s.until("the space is free", func() bool { return stored() < chunkSize/2 })
		_, err = meta.Remove(context.Background(), &metapb.RemoveRequest{Path: f.Path})
		s.need(err)
		for _, c := range s.servers {
			c.disk.Limit(2 * s.options.diskSize())
		}
	})
}
