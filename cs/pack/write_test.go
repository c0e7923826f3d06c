package pack

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/effort"
)

func TestStreamsOfEveryLengthAroundARowArePacked(t *testing.T) {
	t.Parallel()
	for _, blocks := range []int{0, 1, 2, 511, 512, 513, 1023, 1024} { // 1024 checksums fill a page
		r := filledReplica(blockdata.Mixed(1, blocks*chunk.BlockSize))
		x, store := mustPack(t, r, Scheme{2, 1}, Uncompressed)
		wantContent(t, mustOpen(t, x.Identity, store.without(blocks%2)), r, 1)
		if used := int64(len(store.pages)) * pageSize; used != 3*x.ShardSize() || x.DataSize() != int64(blocks)*chunk.BlockSize {
			t.Errorf("%d blocks take %d bytes, but the index says 3 * %d for %d", blocks, used, x.ShardSize(), x.DataSize())
		}
	}
}

func TestSpaceIsCloseToTheSchemesRatio(t *testing.T) {
	effort.Sequential(t)
	t.Parallel()
	const size = 16 << 20
	space := func(data []byte, codec Codec) int {
		_, store := mustPack(t, filledReplica(data), Scheme{4, 2}, codec)
		return len(store.pages) * pageSize
	}
	data := randomBytes(2, size)
	plain := space(data, Uncompressed)
	if plain > size*151/100 {
		t.Errorf("4+2 takes %d bytes for %d", plain, size)
	}
	if got := space(data, Zstd); got != plain {
		t.Errorf("incompressible data takes %d bytes with compression, and %d without", got, plain)
	}
	clear(data[size/2:][:200])
	if got := space(data, Zstd); got > plain {
		t.Errorf("one block that barely compresses makes it %d bytes instead of %d", got, plain)
	}
	if got := space(logText(2, size), Zstd); got > plain/2 {
		t.Errorf("text takes %d bytes with compression, and %d without", got, plain)
	}
}

func TestWritingStopsAtAFailureOfAnyRequest(t *testing.T) {
	effort.Sequential(t)
	t.Parallel()
	r, errFull := filledReplica(blockdata.Mixed(3, 520*chunk.BlockSize)), errors.New("no space")
	for failing, reached := 1, true; reached; failing++ {
		store, failed := newMemoryStore(), ""
		store.intercept = func(op string, _ page, _ []byte) error {
			if store.calls != failing {
				return nil
			}
			failed = op
			return errFull
		}
		x, err := Write(t.Context(), r.spec(Scheme{2, 1}, Uncompressed), r, store)
		if reached = failed != ""; err != nil && !errors.Is(err, errFull) || err == nil && reached && failed != "read" {
			t.Fatalf("request %d, a %s, has failed: %v", failing, failed, err)
		}
		if store.cutPower(); err == nil {
			if err := Check(t.Context(), x, store.without()); err != nil {
				t.Fatalf("request %d has failed unnoticed: %v", failing, err)
			}
		}
	}
}

func TestAPageThatChangesOnItsWayToAnyShardIsNoticed(t *testing.T) {
	t.Parallel()
	r := filledReplica(blockdata.Colliding(4, 60*chunk.BlockSize))
	for shard := range 6 {
		for _, offset := range []int64{0, bodyOffset} {
			store := newMemoryStore()
			store.intercept = func(op string, at page, p []byte) error {
				if op == "write" && at == (page{shard, offset}) {
					copy(p, blockdata.Colliding(5, pageSize)) // a data block keeps its checksum
				}
				return nil
			}
			if _, err := Write(t.Context(), r.spec(Scheme{4, 2}, Uncompressed), r, store); !errors.Is(err, ErrMismatch) {
				t.Errorf("shard %d, offset %d: %v", shard, offset, err)
			}
		}
	}
}

func TestASourceThatChangesOrIsCorruptIsNotPacked(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*replica){
		"the same checksum": func(r *replica) { r.write(1, 3, blockdata.Colliding(7, chunk.BlockSize)) },
		"a new block":       func(r *replica) { r.write(1, 200, blockdata.Colliding(7, chunk.BlockSize)) },
		"a discard":         func(r *replica) { r.mark(1, 3, 1, chunk.Zeros) },
		"corruption":        func(r *replica) { r.layers[1][3].data[9] ^= 1 },
	} {
		r, store := filledReplica(blockdata.Colliding(6, 8*chunk.BlockSize)), newMemoryStore()
		store.intercept = func(op string, at page, _ []byte) error {
			if op == "sync" && at.shard == 0 {
				change(r)
			}
			return nil
		}
		if _, err := Write(t.Context(), r.spec(Scheme{2, 1}, Zstd), r, store); !errors.Is(err, ErrMismatch) {
			t.Errorf("%s: %v", name, err)
		}
	}
	r, store := filledReplica(logText(6, 8*chunk.BlockSize)), newMemoryStore()
	r.layers[1][3].data[9] ^= 1
	if _, err := Write(t.Context(), r.spec(Scheme{2, 1}, Zstd), r, store); !errors.Is(err, ErrMismatch) || store.calls > 0 {
		t.Errorf("corrupt from the start, %d requests: %v", store.calls, err)
	}
}

// The chunk is written, snapshots are taken and deleted, and it is repacked with other schemes.
func TestRepackingKeepsEverySnapshot(t *testing.T) {
	effort.Sequential(t)
	t.Parallel()
	random, model := rand.New(rand.NewPCG(8, 8)), newReplica(512)
	var previous Stack
	var layers []uint32
	for top := uint32(1); top <= 12; top++ {
		model.layers[top], layers = map[uint32]storedBlock{}, append(layers, top)
		model.scribble(random, top, 6)
		if len(layers) > 3 {
			deleted := random.IntN(len(layers) - 1)
			layers = slices.Delete(layers, deleted, deleted+1)
		}
		own := &replica{model.blocks, map[uint32]map[uint32]storedBlock{top: model.layers[top]}}
		spec, store := own.spec(erasureCodes()[random.IntN(21)], Codec(top%2)), newMemoryStore()
		spec.Layers = layers
		x, err := Write(t.Context(), spec, append(Stack{own}, previous...), store)
		if err != nil {
			t.Fatal(err)
		}
		reader := NewReader(x, store.without(0))
		wantContent(t, reader, model, layers...)
		for _, layer := range layers { // the changed blocks
			if err := compare(t.Context(), reader, model, spec.span(layer), 0, model.blocks); err != nil {
				t.Fatal(err)
			}
		}
		previous = Stack{reader}
	}
}

func TestBlocksThatNothingShowsAreOmitted(t *testing.T) {
	t.Parallel()
	r := newReplica(256, 1, 2, 3)
	r.write(1, 0, logText(1, 10*chunk.BlockSize))
	r.write(2, 0, logText(2, 4*chunk.BlockSize))
	r.mark(2, 4, 3, chunk.Zeros)
	r.write(3, 0, logText(3, 50*chunk.BlockSize))
	spec := r.spec(Scheme{2, 1}, Uncompressed)
	spec.Layers = []uint32{2} // the first snapshot was deleted, and the volume was rolled back to the second
	x, err := Write(t.Context(), spec, r, newMemoryStore())
	if err != nil || x.DataSize() != 7*chunk.BlockSize {
		t.Errorf("%+v, %v", x, err)
	}
}

// tableOnly is a Source whose data cannot be read.
type tableOnly func(layer uint32, block int) (code uint32)

func (table tableOnly) Fill(_ context.Context, span Span, _ uint32, codes []uint32, data []byte) error {
	if data != nil {
		return errDown
	}
	for i := range codes {
		codes[i] = table(span.Highest, i)
	}
	return nil
}

func TestChunksBeyondALimitAreRefusedBeforeDataIsRead(t *testing.T) {
	effort.Sequential(t)
	t.Parallel()
	full := func(uint32, int) uint32 { return kindData }
	alternating := func(_ uint32, block int) uint32 { return uint32(block%2) * chunk.Zeros }
	for _, c := range []struct {
		name   string
		scheme Scheme
		layers uint32
		table  tableOnly
		want   error
	}{
		{"192 MiB in one shard", Scheme{1, 2}, 3, full, errDown},
		{"256 MiB in one shard", Scheme{1, 2}, 4, full, ErrTooLarge},
		{"1984 MiB in eight shards", Scheme{8, 3}, 31, full, errDown},
		{"1,001 full layers", Scheme{8, 3}, 1001, full, ErrTooLarge},
		{"330,000 extents", Scheme{4, 2}, 40, alternating, ErrTooLarge},
		{"eight million extents", Scheme{4, 2}, 1001, alternating, ErrTooLarge},
	} {
		spec, store := newReplica(16384).spec(c.scheme, Zstd), newMemoryStore()
		for layer := range c.layers {
			spec.Layers = append(spec.Layers, layer+1)
		}
		if _, err := Write(t.Context(), spec, c.table, store); !errors.Is(err, c.want) || store.calls > 0 {
			t.Errorf("%s, %d requests: %v", c.name, store.calls, err)
		}
	}
}

func TestInvalidSpecsAreRefused(t *testing.T) {
	t.Parallel()
	r := newReplica(256, 1)
	for name, change := range map[string]func(*Spec){
		"9+1": func(s *Spec) { s.Scheme = Scheme{9, 1} }, "4+0": func(s *Spec) { s.Scheme = Scheme{4, 0} },
		"4+4": func(s *Spec) { s.Scheme = Scheme{4, 4} }, "0+1": func(s *Spec) { s.Scheme = Scheme{0, 1} },
		"size": func(s *Spec) { s.Blocks = 300 }, "codec": func(s *Spec) { s.Codec = 2 }, "no layers": func(s *Spec) { s.Layers = nil },
		"a layer twice": func(s *Spec) { s.Layers = []uint32{1, 1} }, "descending layers": func(s *Spec) { s.Layers = []uint32{2, 1} },
	} {
		spec := r.spec(Scheme{2, 1}, Zstd)
		change(&spec)
		if _, err := Write(t.Context(), spec, r, newMemoryStore()); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestEveryShardIsRebuiltAsItWas(t *testing.T) {
	effort.Sequential(t)
	t.Parallel()
	r := filledReplica(blockdata.Mixed(9, 5<<20))
	for _, scheme := range []Scheme{{4, 2}, {1, 2}} {
		x, store := mustPack(t, r, scheme, Zstd)
		for shard := range scheme.Shards() {
			damaged := store.without()
			damaged.damaged[page{shard, bodyOffset + 7*pageSize}] = true
			for _, from := range []*memoryStore{store, damaged, store.without(shard, (shard+1)%scheme.Shards())} {
				to := newMemoryStore()
				if err := Rebuild(t.Context(), x, shard, from, to); err != nil {
					t.Fatal(err)
				}
				if to.cutPower(); !bytes.Equal(to.shard(shard), store.shard(shard)) {
					t.Fatalf("shard %d of %v differs", shard, scheme)
				}
			}
		}
	}
}

func TestARebuildFromWrongOrTooFewShardsFails(t *testing.T) {
	t.Parallel()
	x, store := mustPack(t, filledReplica(blockdata.Colliding(10, 60*chunk.BlockSize)), Scheme{4, 2}, Uncompressed)
	if err := Rebuild(t.Context(), x, 0, store.without(0, 1, 2), newMemoryStore()); !errors.Is(err, ErrUnreadable) {
		t.Errorf("three shards are lost: %v", err)
	}
	if err := Rebuild(t.Context(), x, 6, store, newMemoryStore()); !errors.Is(err, ErrInvalid) {
		t.Errorf("a seventh shard: %v", err)
	}
	store.pages[page{1, bodyOffset}] = blockdata.Colliding(11, pageSize) // with the same checksum
	if wrong, ok := errors.AsType[*ShardError](Check(t.Context(), x, store)); !ok || wrong.Shard != 1 {
		t.Errorf("the check finds %v", wrong)
	}
	if err := Rebuild(t.Context(), x, 1, store.without(1), newMemoryStore()); err != nil {
		t.Errorf("without the wrong shard: %v", err)
	}
	for shard := range 2 {
		if err := Rebuild(t.Context(), x, shard, store.without(0), newMemoryStore()); err != nil {
			t.Errorf("shard %d, with enough others beside the wrong one: %v", shard, err)
		}
	}
	if err := Rebuild(t.Context(), x, 0, store.without(0, 2), newMemoryStore()); !errors.Is(err, ErrMismatch) {
		t.Errorf("decoded from a wrong shard: %v", err)
	}
}

func TestSalvagingLosesOnlyWhatNoShardHas(t *testing.T) {
	t.Parallel()
	// Shard 0 has blocks 0 to 20. Shard 1 has the others, and then the checksums.
	for name, c := range map[string]struct {
		damaged      page
		first, count uint32
	}{
		"a page of parity": {page{2, bodyOffset + 5*pageSize}, 5, 1},
		"the checksums":    {page{1, bodyOffset + 20*pageSize}, 0, 21}, // nothing can check what is decoded
	} {
		r := filledReplica(blockdata.Mixed(1, 41*chunk.BlockSize))
		x, store := mustPack(t, r, Scheme{2, 1}, Uncompressed)
		store.damaged[c.damaged], store.down[0] = true, true
		if _, _, err := Salvage(t.Context(), x, store); !errors.Is(err, errDown) {
			t.Errorf("%s, while a server is only down: %v", name, err)
		}
		store.down[0] = false
		for i := range int64(21) {
			store.damaged[page{0, bodyOffset + i*pageSize}] = true
		}
		source, lost, err := Salvage(t.Context(), x, store)
		if err != nil || lost != int(c.count) {
			t.Fatalf("%s: %d blocks are lost: %v", name, lost, err)
		}
		to := newMemoryStore()
		if x, err = Write(t.Context(), r.spec(Scheme{2, 1}, Zstd), source, to); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		r.mark(1, c.first, c.count, chunk.Lost)
		wantContent(t, NewReader(x, to.without(1)), r, 1)
	}
}

func BenchmarkWrite(b *testing.B) {
	r := filledReplica(logText(12, 64<<20))
	for _, codec := range []Codec{Uncompressed, Zstd} {
		b.Run(fmt.Sprint("codec=", codec), func(b *testing.B) {
			b.SetBytes(64 << 20)
			for b.Loop() {
				mustPack(b, r, Scheme{4, 2}, codec)
			}
		})
	}
}
