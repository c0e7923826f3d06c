package pack

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/itest/harness/blockdata"
)

var (
	testChunk = chunk.ID{File: 0x1122334455667788, Index: 9}
	errDown   = errors.New("the server is down")
)

// erasureCodes returns all schemes with k > 1.
func erasureCodes() (all []Scheme) {
	for k := 2; k <= MaxDataShards; k++ {
		for m := 1; m <= MaxParityShards; m++ {
			all = append(all, Scheme{k, m})
		}
	}
	return all
}

type storedBlock struct {
	code uint32
	data []byte
}

// replica is a Source in memory. It is also the model of what a pack must return.
type replica struct {
	blocks uint32
	layers map[uint32]map[uint32]storedBlock
}

func newReplica(blocks uint32, layers ...uint32) *replica {
	r := &replica{blocks, map[uint32]map[uint32]storedBlock{}}
	for _, layer := range layers {
		r.layers[layer] = map[uint32]storedBlock{}
	}
	return r
}

// filledReplica has data from block 0 on, in layer 1.
func filledReplica(data []byte) *replica {
	blocks := uint32(chunk.MinBlocks)
	for int(blocks)*chunk.BlockSize < len(data) {
		blocks *= 2
	}
	r := newReplica(blocks, 1)
	r.write(1, 0, data)
	return r
}

func (r *replica) write(layer, first uint32, data []byte) {
	for block := range slices.Chunk(data, chunk.BlockSize) {
		r.layers[layer][first] = storedBlock{chunk.BlockSum(testChunk, first, block), block}
		first++
	}
}

func (r *replica) mark(layer, first, count, code uint32) {
	for i := range count {
		r.layers[layer][first+i] = storedBlock{code: code}
	}
}

// scribble makes random changes to a layer.
func (r *replica) scribble(random *rand.Rand, layer uint32, changes int) {
	for range changes {
		first := random.Uint32N(r.blocks)
		count := min(1+random.Uint32N([]uint32{1, 8, 300}[random.IntN(3)]), r.blocks-first)
		switch size := int(count) * chunk.BlockSize; random.IntN(8) {
		case 0:
			r.mark(layer, first, count, chunk.Zeros)
		case 1:
			r.mark(layer, first, min(count, 3), chunk.Lost)
		case 2, 3, 4:
			r.write(layer, first, logText(random.Uint64(), size))
		default:
			r.write(layer, first, blockdata.Mixed(random.Uint64(), size))
		}
	}
}

func (r *replica) numbers() []uint32 { return slices.Sorted(maps.Keys(r.layers)) }

func (r *replica) Fill(_ context.Context, span Span, first uint32, codes []uint32, data []byte) error {
	for _, layer := range slices.Backward(r.numbers()) {
		if layer < span.Lowest || layer > span.Highest {
			continue
		}
		for i, code := range codes {
			if code != chunk.Absent {
				continue
			}
			b := r.layers[layer][first+uint32(i)]
			if codes[i] = b.code; data != nil {
				copy(data[i*chunk.BlockSize:], b.data)
			}
		}
	}
	return nil
}

func (r *replica) spec(scheme Scheme, codec Codec) Spec {
	return Spec{ID: 77, Chunk: testChunk, Version: 5, Scheme: scheme, Blocks: r.blocks, Layers: r.numbers(), Codec: codec}
}

// logText returns data that compresses to less than half.
func logText(seed uint64, size int) []byte {
	random, text := rand.New(rand.NewPCG(seed, 0)), make([]byte, 0, size+100)
	for len(text) < size {
		text = fmt.Appendf(text, "kernel: sd%c: request %d completed\n", 'a'+random.IntN(4), random.IntN(100_000))
	}
	return text[:size]
}

func randomBytes(seed byte, size int) []byte {
	p := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(p)
	return p
}

type page struct {
	shard  int
	offset int64
}

// memoryStore is a Store that enforces the limits of its interface, and can fail in the ways that
// chunk servers do.
type memoryStore struct {
	mu       sync.Mutex
	pages    map[page][]byte
	unsynced map[page]bool
	down     map[int]bool
	damaged  map[page]bool
	calls    int
	bytes    int // that were read
	// intercept sees every call first. It can fail it, or change the data of a write.
	intercept func(op string, at page, p []byte) error
}

func newMemoryStore() *memoryStore {
	return &memoryStore{pages: map[page][]byte{}, unsynced: map[page]bool{}, down: map[int]bool{}, damaged: map[page]bool{}}
}

// without returns a view of the same pages in which some shards are down.
func (m *memoryStore) without(shards ...int) *memoryStore {
	view := newMemoryStore()
	view.pages = m.pages
	for _, shard := range shards {
		view.down[shard] = true
	}
	return view
}

func (m *memoryStore) admit(op string, at page, p []byte) error {
	m.calls++
	end := at.offset + int64(len(p))
	wholePages := len(p) > 0 && at.offset%pageSize == 0 && end%pageSize == 0
	inOneUnit := at.offset/unitSize == (end-1)/unitSize && end <= MaxShardSize
	switch {
	case op != "sync" && !(wholePages && inOneUnit):
		panic(fmt.Sprintf("%s of %d bytes at %v", op, len(p), at))
	case m.down[at.shard]:
		return errDown
	case m.intercept != nil:
		return m.intercept(op, at, p)
	}
	return nil
}

func (m *memoryStore) ReadShard(_ context.Context, shard int, offset int64, p []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := 0; i < len(p); i += 512 { // a read that fails can leave anything
		p[i] = 0xbd
	}
	if err := m.admit("read", page{shard, offset}, p); err != nil {
		return err
	}
	m.bytes += len(p)
	for i := 0; i < len(p); i += pageSize {
		at := page{shard, offset + int64(i)}
		if m.damaged[at] {
			return ErrDamaged
		}
		if copy(p[i:], m.pages[at]) == 0 {
			return fmt.Errorf("%v was never written", at)
		}
	}
	return nil
}

func (m *memoryStore) WriteShard(_ context.Context, shard int, offset int64, p []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	p = bytes.Clone(p)
	if err := m.admit("write", page{shard, offset}, p); err != nil {
		return err
	}
	for i := 0; i < len(p); i += pageSize {
		at := page{shard, offset + int64(i)}
		m.pages[at], m.unsynced[at] = p[i:i+pageSize], true
	}
	return nil
}

func (m *memoryStore) SyncShard(_ context.Context, shard int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.admit("sync", page{shard: shard}, nil); err != nil {
		return err
	}
	maps.DeleteFunc(m.unsynced, func(at page, _ bool) bool { return at.shard == shard })
	return nil
}

func (m *memoryStore) cutPower() {
	maps.DeleteFunc(m.pages, func(at page, _ []byte) bool { return m.unsynced[at] })
}

// shard returns the pages of a shard, without its holes.
func (m *memoryStore) shard(number int) (content []byte) {
	for offset := int64(0); m.pages[page{number, offset}] != nil; offset += pageSize {
		content = append(content, m.pages[page{number, offset}]...)
	}
	for offset := int64(bodyOffset); m.pages[page{number, offset}] != nil; offset += pageSize {
		content = append(content, m.pages[page{number, offset}]...)
	}
	return content
}

// mustPack packs a replica, and cuts the power right afterward.
func mustPack(t testing.TB, r *replica, scheme Scheme, codec Codec) (*Index, *memoryStore) {
	t.Helper()
	store := newMemoryStore()
	x, err := Write(t.Context(), r.spec(scheme, codec), r, store)
	if err != nil {
		t.Fatal(err)
	}
	store.cutPower()
	return x, store.without()
}

func mustOpen(t testing.TB, id Identity, shards Shards) *Reader {
	t.Helper()
	x, err := Open(t.Context(), id, shards)
	if err != nil {
		t.Fatal(err)
	}
	return NewReader(x, shards)
}

var errWrong = errors.New("wrong content")

// compare reads a range in both ways. It returns errWrong if a read succeeds with other data than
// the model's, or touches a block that it has not found.
func compare(ctx context.Context, r *Reader, model Source, span Span, first, count uint32) error {
	untouched := bytes.Repeat([]byte{0xee}, int(count)*chunk.BlockSize)
	wantCodes, want := make([]uint32, count), bytes.Clone(untouched)
	if err := model.Fill(ctx, span, first, wantCodes, want); err != nil {
		return err
	}
	codes, got := make([]uint32, count), bytes.Clone(untouched)
	if err := r.Read(ctx, span, first, codes, got); err != nil {
		return err
	}
	if !bytes.Equal(got, want) || !slices.EqualFunc(codes, wantCodes, func(a, b uint32) bool { return kindOf(a) == kindOf(b) }) {
		return fmt.Errorf("%w: Read of %d blocks from %d in %v", errWrong, count, first, span)
	}
	codes, got = make([]uint32, count), untouched
	if err := r.Fill(ctx, span, first, codes, got); err != nil {
		return err
	}
	if !bytes.Equal(got, want) || !slices.Equal(codes, wantCodes) {
		return fmt.Errorf("%w: Fill of %d blocks from %d in %v", errWrong, count, first, span)
	}
	return nil
}

// wantContent compares what the volume and each snapshot show.
func wantContent(t testing.TB, r *Reader, model Source, layers ...uint32) {
	t.Helper()
	for _, layer := range layers {
		if err := compare(t.Context(), r, model, Span{0, layer}, 0, r.index.Blocks); err != nil {
			t.Fatal(err)
		}
	}
}

// subsets returns all sets of size numbers below n.
func subsets(n, size int) (all [][]int) {
	if size == 0 {
		return [][]int{nil}
	}
	for last := size - 1; last < n; last++ {
		for _, others := range subsets(last, size-1) {
			all = append(all, append(others, last))
		}
	}
	return all
}
