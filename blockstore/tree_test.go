package blockstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/effort"
)

// treeModel compares the volumes and snapshots of a cluster with plain bytes.
type treeModel struct {
	t    *testing.T
	k    *cluster
	rand *rand.Rand
	c    *Client // used for all volumes, which share their parents

	volumes []*modelVolume
	frozen  []*modelSnapshot
	made    int
}

type modelVolume struct {
	name string
	v    *Volume
	m    *fakeMeta
	data []byte
	own  int // snapshots of this state of the volume
}

type modelSnapshot struct {
	s    *fakeSnapshot
	of   *fakeMeta
	data []byte
}

const (
	treeSteps = 200
	treeSize  = 3<<20 + 5*block.SectorSize
)

// TestTreesOfVolumesBehaveLikeTheirModel clones, switches and flattens volumes at random, and
// compares them with plain bytes. Every other run has a read cache.
func TestTreesOfVolumesBehaveLikeTheirModel(t *testing.T) {
	effort.Slow(t)
	seeds := uint64(6)
	if effort.Short(t) {
		seeds = 1
	}
	for seed := range seeds {
		synctest.Test(t, func(t *testing.T) { runTree(t, seed) })
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

func runTree(t *testing.T, seed uint64) {
	_, k := newTree(3)
	m := &treeModel{t: t, k: k, rand: rand.New(rand.NewPCG(seed, 77)), c: k.client(t)}
	for i, s := range k.servers {
		s.set(func() { s.delay = randomDelay(rand.New(rand.NewPCG(seed, uint64(i))), 2*time.Millisecond) })
	}
	if seed%2 == 1 {
		c, _ := newReadCache(t)
		m.c.cfg.Cache = c
		defer func() {
			if c.Stats().Hits == 0 {
				t.Error("the read cache has served nothing")
			}
		}()
	}
	m.add(nil, nil)
	for range treeSteps {
		if m.step(); t.Failed() {
			break
		}
	}
	m.checkAll()
	if err := m.c.Close(); err != nil {
		t.Error(err)
	}
	if n := len(m.c.parents.open); n > 0 {
		t.Errorf("%d snapshots are open still for volumes over them", n)
	}
	m.c = k.client(t) // read everything with another client
	for _, v := range m.volumes {
		m.open(v)
	}
	m.checkAll()
	if err := m.c.Close(); err != nil {
		t.Error(err)
	}
}

// add creates a volume, or with a parent a clone. instead is the volume that it replaces, if any.
func (m *treeModel) add(parent *modelSnapshot, instead *modelVolume) {
	v := instead
	if v == nil {
		m.made++
		v = &modelVolume{name: fmt.Sprint("/volume", m.made)}
		m.volumes = append(m.volumes, v)
	}
	size := uint64(testChunk) << m.rand.IntN(3)
	v.own = 0
	if parent == nil {
		v.data = make([]byte, treeSize)
		v.m = m.k.tree.create(v.name, treeSize, size, nil)
	} else {
		v.data = slices.Clone(parent.data)
		v.m = m.k.tree.create(v.name, 0, size, parent.s)
	}
	m.open(v)
}

func (m *treeModel) open(v *modelVolume) {
	var err error
	if v.v, err = m.c.Open(context.Background(), v.name, OpenOptions{idleTicks: 2}); err != nil {
		m.t.Fatal(err)
	}
}

func (m *treeModel) close(v *modelVolume) {
	if err := v.v.Close(); err != nil {
		m.t.Error(err)
	}
}

func (m *treeModel) step() {
	v := m.volumes[m.rand.IntN(len(m.volumes))]
	switch n := m.rand.IntN(40); {
	case n < 14:
		m.change(v)
	case n < 24:
		m.read(v.v, v.data, v.name)
	case n < 28:
		m.snapshot(v)
	case n < 31 && len(m.frozen) > 0 && len(m.volumes) < 8:
		m.add(m.anySnapshot(), nil)
	case n < 33 && len(m.frozen) > 0:
		m.close(v)
		m.add(m.anySnapshot(), v)
	case n < 35 && v.own == 0:
		m.flatten(v)
	case n < 36:
		m.resize(v)
	case n < 37:
		m.close(v)
		m.open(v)
	case n < 38 && len(m.frozen) > 0:
		m.checkSnapshot(m.anySnapshot())
		m.checkChanges(m.anySnapshot(), m.anySnapshot())
	case n < 39:
		m.extents(v.v, v.data, v.name)
	default:
		m.together(v)
	}
}

func (m *treeModel) anySnapshot() *modelSnapshot { return m.frozen[m.rand.IntN(len(m.frozen))] }

// somewhere returns a random range, often of whole blocks, often small.
func (m *treeModel) somewhere(v *modelVolume) (at, n int64) {
	unit, size := int64(block.SectorSize), int64(len(v.data))
	if m.rand.IntN(2) == 0 {
		unit = block.Size
	}
	at = m.rand.Int64N(size/unit) * unit
	n = min(size-at, (1+m.rand.Int64N(40))*unit)
	if m.rand.IntN(10) == 0 {
		n = min(size-at, 2*testChunk/unit*unit)
	}
	return at, n
}

// request returns a request that changes data, and applies it to the model.
func (m *treeModel) request(v *modelVolume, at, n int64) *block.Request {
	data := v.data[at : at+n]
	switch m.rand.IntN(6) {
	case 0:
		clear(data)
		return &block.Request{Op: block.Discard, Offset: at, Length: n}
	case 1:
		clear(data)
		return &block.Request{Op: block.WriteZeroes, Offset: at, Length: n, Flags: block.FUA}
	case 2:
		n = min(n, block.MaxCompare)
		r := &block.Request{Op: block.CompareAndWrite, Offset: at, Length: n, Compare: slices.Clone(data[:n]), Data: blockdata.Mixed(m.rand.Uint64(), int(n))}
		copy(data, r.Data)
		return r
	}
	copy(data, blockdata.Mixed(m.rand.Uint64(), int(n)))
	return blocktest.Write(at, slices.Clone(data))
}

func (m *treeModel) change(v *modelVolume) {
	at, n := m.somewhere(v)
	m.warm(v, at, n)
	r := m.request(v, at, n)
	if blocktest.Do(v.v, r); r.Err != nil {
		m.t.Errorf("%v of %d bytes at %d of %s: %v", r.Op, r.Length, r.Offset, v.name, r.Err)
	}
	m.warm(v, at, n)
}

// warm reads a range until the read cache would serve it, if there is one.
func (m *treeModel) warm(v *modelVolume, at, n int64) {
	for i := 0; i < 3 && m.c.cfg.Cache != nil; i++ {
		r := blocktest.Read(at, n)
		blocktest.Do(v.v, r)
		m.compare(r, v.data, v.name)
		synctest.Wait()
	}
}

// together sends several changes of neighbouring ranges at once: they change parts of the same
// blocks.
func (m *treeModel) together(v *modelVolume) {
	at := m.rand.Int64N(int64(len(v.data))/block.Size-2)*block.Size + block.SectorSize
	var batch []*block.Request
	for range 6 {
		batch = append(batch, m.request(v, at, 3*block.SectorSize))
		at += 3 * block.SectorSize
	}
	blocktest.Do(v.v, batch...)
	for _, r := range batch {
		if r.Err != nil {
			m.t.Errorf("%v of %d bytes at %d of %s: %v", r.Op, r.Length, r.Offset, v.name, r.Err)
		}
	}
	m.read(v.v, v.data, v.name)
}

func (m *treeModel) read(d block.Device, want []byte, name string) {
	at := m.rand.Int64N(int64(len(want))/block.SectorSize) * block.SectorSize
	r := blocktest.Read(at, min(int64(len(want))-at, (1+m.rand.Int64N(2000))*block.SectorSize))
	blocktest.Do(d, r)
	m.compare(r, want, name)
}

func (m *treeModel) compare(r *block.Request, want []byte, name string) {
	m.t.Helper()
	if r.Err != nil {
		m.t.Errorf("read of %s: %v", name, r.Err)
		return
	}
	if want = want[r.Offset:][:r.Length]; !bytes.Equal(r.Data, want) {
		m.t.Errorf("%s differs from its model at %d of a read of %d bytes at %d", name, block.Mismatch(r.Data, want), r.Length, r.Offset)
	}
}

func (m *treeModel) snapshot(v *modelVolume) {
	if v.m.info.Flattening {
		return
	}
	s, err := m.k.tree.take(v.name)
	if err != nil {
		m.t.Error(err)
		return
	}
	v.own++
	m.frozen = append(m.frozen, &modelSnapshot{s, v.m, slices.Clone(v.data)})
}

// flatten flattens a volume while it is written to. Sometimes it stops that, or closes the volume,
// before it is done.
func (m *treeModel) flatten(v *modelVolume) {
	if v.m.info.Parent == nil {
		return
	}
	m.k.tree.order(v.m, false)
	m.change(v)
	m.read(v.v, v.data, v.name)
	if m.rand.IntN(3) == 0 {
		m.k.tree.order(v.m, true)
		m.read(v.v, v.data, v.name)
		time.Sleep(time.Second)
		return
	}
	if m.rand.IntN(3) == 0 {
		m.close(v)
		m.open(v)
	}
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		if m.change(v); v.v.parent.Load() == nil {
			break
		}
		if time.Now().After(end) {
			m.t.Fatalf("%s is not flattened", v.name)
		}
	}
	m.extents(v.v, v.data, v.name)
}

func (m *treeModel) resize(v *modelVolume) {
	size := len(v.data) + (1+m.rand.IntN(2000))*block.SectorSize
	if err := m.c.Resize(context.Background(), v.name, int64(size)); err != nil {
		m.t.Error(err)
	}
	v.data = append(v.data, make([]byte, size-len(v.data))...)
}

// extents checks that the extents cover the whole volume, and that holes read as zeros.
func (m *treeModel) extents(d block.Device, want []byte, name string) {
	list, err := d.Extents(context.Background(), 0, int64(len(want)), 1<<20)
	if err != nil {
		m.t.Errorf("extents of %s: %v", name, err)
		return
	}
	at := int64(0)
	for _, e := range list {
		if e.Offset != at || e.Length <= 0 {
			m.t.Errorf("%s: an extent begins at %d, expected at %d", name, e.Offset, at)
			return
		}
		if at += e.Length; e.Zero && !block.IsZero(want[e.Offset:at]) {
			m.t.Errorf("%s: %d bytes at %d are said to be zeros", name, e.Length, e.Offset)
		}
		for b := e.Offset; b < at && !e.Zero; b += block.Size {
			if block.IsZero(want[b:min(b+block.Size, at)]) {
				m.t.Errorf("%s: the block at %d is said to be data", name, b)
			}
		}
	}
	if at != int64(len(want)) {
		m.t.Errorf("%s: extents end at %d of %d", name, at, len(want))
	}
}

func (m *treeModel) checkSnapshot(s *modelSnapshot) {
	name := fmt.Sprintf("%x", s.s.id)
	d, err := m.c.OpenSnapshot(context.Background(), "/volume", name)
	if err != nil {
		m.t.Error(err)
		return
	}
	m.whole(d, s.data, "snapshot "+name)
	m.extents(d, s.data, "snapshot "+name)
	if err := d.Close(); err != nil {
		m.t.Error(err)
	}
}

// checkChanges compares two snapshots of any states and volumes. Ranges reported as unchanged must
// be the same in both, and those reported as zeros must be zeros.
func (m *treeModel) checkChanges(newer, older *modelSnapshot) {
	name := fmt.Sprintf("snapshot %x since %x", newer.s.id, older.s.id)
	var open [2]*Snapshot
	for i, s := range []*modelSnapshot{newer, older} {
		var err error
		if open[i], err = m.c.OpenSnapshot(context.Background(), "/volume", fmt.Sprintf("%x", s.s.id)); err != nil {
			m.t.Error(err)
			return
		}
		defer open[i].Close()
	}
	list, err := open[0].Changed(context.Background(), open[1], 0, int64(len(newer.data)), 1<<20)
	if common := m.related(newer.of, older.of) && (older.of.info.Id < newer.of.info.Id || older.of == newer.of && older.s.layer < newer.s.layer); !common {
		if !errors.Is(err, ErrNotComparable) {
			m.t.Errorf("%s: %v", name, err)
		}
		return
	}
	if err != nil {
		m.t.Errorf("%s: %v", name, err)
		return
	}
	before := append(slices.Clone(older.data), make([]byte, max(0, len(newer.data)-len(older.data)))...)
	at := int64(0)
	for _, c := range list {
		if c.Offset != at || c.Length <= 0 {
			m.t.Errorf("%s: a change begins at %d, expected at %d", name, c.Offset, at)
			return
		}
		now := newer.data[at : at+c.Length]
		switch {
		case !c.Changed && !bytes.Equal(now, before[at:at+c.Length]):
			m.t.Errorf("%s: %d bytes at %d are said to be the same", name, c.Length, at)
		case c.Zero && !block.IsZero(now):
			m.t.Errorf("%s: %d bytes at %d are said to be zeros", name, c.Length, at)
		}
		at += c.Length
	}
	if at != int64(len(newer.data)) {
		m.t.Errorf("%s: changes end at %d of %d", name, at, len(newer.data))
	}
}

// related reports whether two files have a common ancestor whose data both show.
func (m *treeModel) related(a, b *fakeMeta) bool {
	over := func(f *fakeMeta) *fakeMeta {
		if f.info.Parent == nil {
			return nil
		}
		return m.k.tree.numbered(f.info.Parent.File)
	}
	for ; a != nil; a = over(a) {
		for c := b; c != nil; c = over(c) {
			if a == c {
				return true
			}
		}
	}
	return false
}

func (m *treeModel) whole(d block.Device, want []byte, name string) {
	r := blocktest.Read(0, int64(len(want)))
	blocktest.Do(d, r)
	m.compare(r, want, name)
}

func (m *treeModel) checkAll() {
	for _, v := range m.volumes {
		m.whole(v.v, v.data, v.name)
		m.extents(v.v, v.data, v.name)
	}
	for _, s := range m.frozen {
		m.checkSnapshot(s)
	}
}
