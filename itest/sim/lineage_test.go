package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// lineage runs one operation at a time on volumes, snapshots and clones, and keeps an exact model
// of their data. Volumes and snapshots stay open while the levels below them are replaced. Every
// operation must succeed, if need be after it has waited for a chain to be shortened.
type lineage struct {
	*stage
	admin     *tree
	client    *blockstore.Client
	random    *rand.Rand
	members   []*member
	ancestors []*ancestor
	serial    uint64 // of names, snapshot IDs and written values
}

// image is the data of a volume or a snapshot.
type image struct {
	size    int64
	sectors map[int64]uint64 // absent: zeros
}

func (i image) clone() image { return image{i.size, maps.Clone(i.sectors)} }

// member is a volume.
type member struct {
	image
	path string
	dev  *blockstore.Volume // nil: it is closed
}

// ancestor is a snapshot.
type ancestor struct {
	image
	id     []byte
	path   string  // of its volume, as the metadata servers name it
	volume *member // nil: it has outlived its volume
	dev    *blockstore.Snapshot
}

// oldClient makes a client look like a version that does not follow copies.
type oldClient struct{ metapb.MetaClient }

func (c oldClient) Open(ctx context.Context, in *metapb.OpenRequest, opts ...grpc.CallOption) (*metapb.OpenReply, error) {
	in.FollowsCopies = false
	return c.MetaClient.Open(ctx, in, opts...)
}

func (c oldClient) GetChunks(ctx context.Context, in *metapb.GetChunksRequest, opts ...grpc.CallOption) (*metapb.GetChunksReply, error) {
	in.Info = false
	return c.MetaClient.GetChunks(ctx, in, opts...)
}

// startStoreClient starts a client on a new host, whose calls to the leader pass through wrap.
func (s *stage) startStoreClient(number int, wrap func(metapb.MetaClient) metapb.MetaClient) (c *blockstore.Client, m *client.Client, stop func()) {
	host := s.newClientHost(number)
	s.net.begin(host.name)
	m, err := s.metaClient(host.name)
	s.need(err)
	config := blockstore.Config{Meta: wrap(m), Identity: host.identity(), Host: host.name, Logger: s.trace.logger(host.name),
		Dial: s.storeDialer(host.name), LeftOut: s.options.LeftOut}
	config.Identity.Incarnation = 1
	c, err = blockstore.New(config)
	s.need(err)
	return c, m, func() { _, _ = c.Close(), m.Close() }
}

// withLineage returns a script that ends by deleting everything. No space may stay taken then.
func withLineage(old bool, script func(*lineage)) func(*stage) {
	return func(s *stage) {
		client, m, stop := s.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient {
			if old {
				return oldClient{m}
			}
			return m
		})
		defer stop()
		l := &lineage{stage: s, admin: &tree{Sim: s.Sim, meta: m}, client: client, random: rand.New(rand.NewPCG(s.options.Seed, 11))}
		s.until("the cluster has the newest level", func() (yes bool) {
			s.view(func(v *fsm.View) { yes = v.KnowsDeferral() })
			return yes
		})
		before := l.footprint()
		script(l)
		l.checkAll()
		l.deleteAll()
		l.expect(s.await(sweepTimeout, "no space is taken", func() string {
			if now := l.footprint(); now != before {
				return fmt.Sprintf("%s, and at first %s", now, before)
			}
			return ""
		}))
		s.checkState()
	}
}

// expect ends the script with a finding if there is an error.
func (l *lineage) expect(err error) {
	if err != nil {
		l.wrong("%v", err)
		l.need(err)
	}
}

// footprint counts the records of files in the metadata, and the files on the chunk servers.
func (l *lineage) footprint() (text string) {
	l.view(func(v *fsm.View) {
		dump := v.Dump()
		for _, bucket := range []string{"nodes", "names", "chunks", "counts", "replicas", "garbage", "snapshots", "layers", "over", "formers"} {
			records, known := dump[bucket]
			if !known {
				l.wrong("there is no bucket %s", bucket)
			}
			text += fmt.Sprintf("%d %s, ", len(records), bucket)
		}
	})
	var files []string
	for _, c := range l.servers {
		files = append(files, c.files(c.dir+"/store/chunks")...)
	}
	return fmt.Sprintf("%schunk files %v", text, files)
}

// do sends a request until it succeeds. repeated is the answer if an earlier attempt has succeeded.
func (l *lineage) do(what string, repeated codes.Code, request func(context.Context, metapb.MetaClient) error) {
	l.trace.logf("lineage", "%s", what)
	attempts := 0
	err := l.admin.ask(func(ctx context.Context, m metapb.MetaClient) error {
		err := request(ctx, m)
		tooDeep := slices.ContainsFunc(status.Convert(err).Details(), func(d any) bool { _, is := d.(*metapb.TooDeep); return is })
		switch attempts++; {
		case tooDeep || status.Code(err) == codes.Aborted:
			return status.Error(codes.Unavailable, err.Error())
		case attempts > 1 && status.Code(err) == repeated:
			return nil
		}
		return err
	})
	if err != nil {
		l.expect(fmt.Errorf("%s: %w", what, err))
	}
}

func (l *lineage) newMember(data image) *member {
	l.serial++
	m := &member{image: data, path: fmt.Sprintf("/m%d", l.serial)}
	for _, free := range []string{"/a", "/b"} { // names are reused while deletions are pending
		if !slices.ContainsFunc(l.members, func(other *member) bool { return other.path == free }) {
			m.path = free
		}
	}
	l.members = append(l.members, m)
	return m
}

func (l *lineage) create() *member {
	m := l.newMember(image{2 * chunkSize, map[int64]uint64{}})
	l.do("create "+m.path, codes.AlreadyExists, func(ctx context.Context, c metapb.MetaClient) error {
		_, err := c.Create(ctx, &metapb.CreateRequest{Path: m.path, Size: uint64(m.size), Attributes: attributes(2, 1)})
		return err
	})
	return m
}

func (l *lineage) opened(m *member) *blockstore.Volume {
	if m.dev == nil {
		ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
		defer cancel()
		dev, err := l.client.Open(ctx, m.path, blockstore.OpenOptions{})
		l.expect(err)
		m.dev = dev
	}
	return m.dev
}

// shut leaves a volume closed and clean.
func (l *lineage) shut(m *member) {
	for m.dev != nil {
		err := m.dev.Close()
		if m.dev = nil; errors.Is(err, block.ErrLostLease) {
			l.opened(m)
		} else {
			l.expect(err)
		}
	}
}

// submit sends requests that can be repeated. It opens the volume again if the lease was lost.
func (l *lineage) submit(m *member, requests func() []*block.Request) []*block.Request {
	for {
		batch := requests()
		blocktest.Do(l.opened(m), batch...)
		err := firstError(batch)
		if !errors.Is(err, block.ErrLostLease) {
			l.expect(err)
			return batch
		}
		_ = m.dev.Close() // it has lost its lease
		m.dev = nil
	}
}

func firstError(batch []*block.Request) error {
	if i := slices.IndexFunc(batch, func(r *block.Request) bool { return r.Err != nil }); i >= 0 {
		return batch[i].Err
	}
	return nil
}

// put durably writes a new value to sectors, or zeros.
func (l *lineage) put(m *member, first, count int64, zeros bool) {
	l.serial++
	l.trace.logf("lineage", "write %d to %s at %d+%d, zeros %v", l.serial, m.path, first, count, zeros)
	l.submit(m, func() []*block.Request {
		r := blocktest.Zero(block.Discard, first*block.SectorSize, count*block.SectorSize)
		if !zeros {
			r = blocktest.Write(r.Offset, make([]byte, r.Length))
			fillSectors(r.Data, l.serial, first)
		}
		r.Flags |= block.FUA
		return []*block.Request{r}
	})
	for sector := first; sector < first+count; sector++ {
		if m.sectors[sector] = l.serial; zeros {
			delete(m.sectors, sector)
		}
	}
}

func (l *lineage) write(m *member) {
	for range 1 + l.random.IntN(3) {
		first, count := place(l.random, m.size)
		l.put(m, first, count, l.random.IntN(4) == 0)
	}
}

func (l *lineage) grow(m *member) {
	l.shut(m)
	m.size = min(m.size+chunkSize, 4*chunkSize)
	l.do("resize "+m.path, codes.OK, func(ctx context.Context, c metapb.MetaClient) error {
		_, err := c.Resize(ctx, &metapb.ResizeRequest{Path: m.path, Size: uint64(m.size)})
		return err
	})
}

func (l *lineage) snapshot(m *member) *ancestor {
	l.serial++
	a := &ancestor{image: m.clone(), id: fmt.Appendf(nil, "%016d", l.serial), path: m.path, volume: m}
	l.do(fmt.Sprintf("snapshot %s of %s", a.id, m.path), codes.OK, func(ctx context.Context, c metapb.MetaClient) error {
		l.submit(m, func() []*block.Request { return []*block.Request{blocktest.Read(0, block.Size)} })
		_, err := c.Snapshot(ctx, &metapb.SnapshotRequest{Paths: []string{m.path}, Ids: [][]byte{a.id}})
		return err
	})
	l.ancestors = append(l.ancestors, a)
	return a
}

func (a *ancestor) uuid() string { return fsm.SnapshotLabel(&fsmpb.Snapshot{Id: a.id}) }

func (l *lineage) rollBack(a *ancestor) {
	l.shut(a.volume)
	l.do(fmt.Sprintf("roll %s back to %s", a.path, a.id), codes.OK, func(ctx context.Context, c metapb.MetaClient) error {
		_, err := c.SwitchSnapshot(ctx, &metapb.SwitchSnapshotRequest{Id: a.id})
		return err
	})
	a.volume.image = a.clone()
}

func (l *lineage) branch(a *ancestor) *member {
	m := l.newMember(a.clone())
	l.do(fmt.Sprintf("clone %s as %s", a.id, m.path), codes.AlreadyExists, func(ctx context.Context, c metapb.MetaClient) error {
		_, err := c.Clone(ctx, &metapb.CloneRequest{Snapshot: a.uuid(), NewPath: m.path, Attributes: attributes(2, 1)})
		return err
	})
	return m
}

func (l *lineage) deleteSnapshot(a *ancestor) {
	l.forget(a)
	l.do(fmt.Sprintf("delete %s", a.id), codes.NotFound, func(ctx context.Context, c metapb.MetaClient) error {
		_, err := c.DeleteSnapshot(ctx, &metapb.DeleteSnapshotRequest{Id: a.id, Defer: true})
		return err
	})
}

func (l *lineage) forget(a *ancestor) {
	if a.dev != nil {
		l.expect(a.dev.Close())
	}
	l.ancestors = slices.DeleteFunc(l.ancestors, func(other *ancestor) bool { return other == a })
}

func (l *lineage) remove(m *member, keepSnapshots bool) {
	l.shut(m)
	l.do(fmt.Sprintf("remove %s, keep snapshots %v", m.path, keepSnapshots), codes.NotFound, func(ctx context.Context, c metapb.MetaClient) error {
		_, err := c.Remove(ctx, &metapb.RemoveRequest{Path: m.path, Defer: true, KeepSnapshots: keepSnapshots})
		return err
	})
	l.members = slices.DeleteFunc(l.members, func(other *member) bool { return other == m })
	for _, a := range slices.Clone(l.ancestors) {
		if a.volume == m {
			if a.volume, a.path = nil, m.path+" (deleted)"; !keepSnapshots {
				l.forget(a)
			}
		}
	}
}

// deleteAll deletes volumes and snapshots in random order. What is left must stay intact.
func (l *lineage) deleteAll() {
	for n := len(l.members) + len(l.ancestors); n > 0; n = len(l.members) + len(l.ancestors) {
		if i := l.random.IntN(n); i < len(l.members) {
			l.remove(l.members[i], l.random.IntN(4) == 0)
		} else {
			l.deleteSnapshot(l.ancestors[i-len(l.members)])
		}
		if len(l.members) > 0 {
			l.check(l.members[l.random.IntN(len(l.members))])
		}
	}
}

// reads returns requests for all blocks that are ever written.
func (i image) reads() (batch []*block.Request) {
	for _, first := range hotSectors(i.size) {
		batch = append(batch, blocktest.Read(first*block.SectorSize, block.Size))
	}
	return batch
}

func (l *lineage) compare(what string, want image, size int64, reads []*block.Request) {
	if size != want.size {
		l.expect(fmt.Errorf("%s has %d bytes, want %d", what, size, want.size))
	}
	for _, r := range reads {
		first := r.Offset / block.SectorSize
		values, err := readSectors(r.Data, first)
		l.expect(err)
		for i, value := range values {
			if sector := first + int64(i); value != want.sectors[sector] {
				l.expect(fmt.Errorf("%s has value %d in sector %d, want %d", what, value, sector, want.sectors[sector]))
			}
		}
	}
}

func (l *lineage) check(m *member) {
	reads := l.submit(m, m.reads)
	l.compare(m.path, m.image, m.dev.Size(), reads)
}

func (l *lineage) reader(a *ancestor) *blockstore.Snapshot {
	if a.dev == nil {
		ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
		defer cancel()
		dev, err := l.client.OpenSnapshot(ctx, a.path, a.uuid())
		l.expect(err)
		a.dev = dev
	}
	return a.dev
}

func (l *lineage) checkSnapshot(a *ancestor) {
	reads := a.reads()
	blocktest.Do(l.reader(a), reads...)
	l.expect(firstError(reads))
	l.compare("snapshot "+string(a.id), a.image, a.dev.Size(), reads)
}

// checkChanges checks that an incremental export between two snapshots of a volume is complete.
func (l *lineage) checkChanges(older, newer *ancestor) {
	changes, err := l.reader(newer).Changed(context.Background(), l.reader(older), 0, newer.size, 1<<20)
	l.expect(err)
	for _, c := range changes {
		for sector := c.Offset / block.SectorSize; sector < (c.Offset+c.Length)/block.SectorSize; sector++ {
			if now := newer.sectors[sector]; !c.Changed && now != older.sectors[sector] || c.Zero && now != 0 {
				l.expect(fmt.Errorf("from %s to %s, sector %d has changed from %d to %d, but is reported as %+v",
					older.id, newer.id, sector, older.sectors[sector], now, c))
			}
		}
	}
}

func (l *lineage) checkAll() {
	for _, m := range l.members {
		l.check(m)
	}
	for _, a := range l.ancestors {
		l.checkSnapshot(a)
	}
	l.checkState()
}

// copies returns the unfinished copies, and counts the finished ones.
func (l *lineage) copies() (unfinished []*fsm.File, finished int) {
	l.view(func(v *fsm.View) {
		for _, c := range v.Copies() {
			if f, err := v.File(c.File); err == nil {
				unfinished = append(unfinished, f)
			}
		}
		v.AllSnapshots(func(s *fsmpb.Snapshot) bool {
			finished += min(len(s.CopyOf), 1)
			return true
		})
	})
	return unfinished, finished
}

// settle waits until no copy is wanted, and the chunk servers have deleted what is unneeded.
func (l *lineage) settle() {
	l.expect(l.await(healthTimeout, "all levels are merged", func() (missing string) {
		l.view(func(v *fsm.View) {
			if wanted := v.Copies(); len(wanted) > 0 {
				missing = fmt.Sprintf("%+v", *wanted[0])
			}
		})
		return missing + l.unmerged() + l.leftovers()
	}))
}

// cutPower makes chunk servers lose power at the same moment, and starts them again.
func (l *lineage) cutPower(servers ...*chunkServer) {
	for _, c := range servers {
		l.kill(c, true)
	}
	for _, c := range servers {
		l.need(c.back())
	}
	time.Sleep(known)
}
