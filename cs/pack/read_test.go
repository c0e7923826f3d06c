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

var topLayer = Span{0, 1}

func TestAPackReadsAsItsReplica(t *testing.T) {
	effort.Sequential(t)
	t.Parallel()
	schemes := append(erasureCodes(), Scheme{1, 0}, Scheme{1, 2})
	for seed := range uint64(len(schemes)) {
		random, scheme := rand.New(rand.NewPCG(seed, 1)), schemes[seed]
		r := newReplica(chunk.MinBlocks<<random.IntN(3), []uint32{1, 2, 5, 900}[random.IntN(4):]...)
		for _, layer := range r.numbers() {
			r.scribble(random, layer, random.IntN(25))
		}
		x, store := mustPack(t, r, scheme, Codec(seed%2))
		reader := mustOpen(t, x.Identity, store.without(random.Perm(scheme.Shards())[:random.IntN(scheme.Parity+1)]...))
		wantContent(t, reader, r, r.numbers()...)
		for range 20 {
			first, span := random.Uint32N(r.blocks), Span{random.Uint32N(6), append(r.numbers(), 1000)[random.IntN(len(r.layers)+1)]}
			if err := compare(t.Context(), reader, r, span, first, min(random.Uint32N(40), r.blocks-first)); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
	}
}

func TestAnyKShardsRestoreAPack(t *testing.T) {
	effort.Sequential(t)
	t.Parallel()
	r := filledReplica(blockdata.Mixed(1, 31*chunk.BlockSize))
	for _, scheme := range append(erasureCodes(), Scheme{1, 2}) {
		x, store := mustPack(t, r, scheme, Uncompressed)
		for _, lost := range subsets(scheme.Shards(), scheme.Parity) {
			if err := compare(t.Context(), mustOpen(t, x.Identity, store.without(lost...)), r, topLayer, 0, 32); err != nil {
				t.Fatalf("%v without %v: %v", scheme, lost, err)
			}
		}
	}
}

func TestReadsFailWhenTooManyShardsAreLost(t *testing.T) {
	t.Parallel()
	const blocks = 63
	r := filledReplica(blockdata.Colliding(1, blocks*chunk.BlockSize))
	x, store := mustPack(t, r, Scheme{4, 2}, Uncompressed)
	for _, lost := range subsets(6, 3) {
		reader := NewReader(x, store.without(lost...))
		for block := range uint32(blocks) {
			got := make([]byte, chunk.BlockSize)
			err := reader.Read(t.Context(), topLayer, block, make([]uint32, 1), got)
			if slices.Contains(lost, int(block/16)) {
				if !errors.Is(err, ErrUnreadable) || !errors.Is(err, errDown) {
					t.Fatalf("block %d without %v: %v", block, lost, err)
				}
			} else if err != nil || !bytes.Equal(got, r.layers[1][block].data) {
				t.Fatalf("block %d is in an available shard, but without %v: %v", block, lost, err)
			}
		}
	}
	if _, err := Open(t.Context(), x.Identity, store.without(0, 1, 2, 3, 4, 5)); !errors.Is(err, ErrUnreadable) {
		t.Errorf("without any shard: %v", err)
	}
}

func TestScatteredDamageInAllShardsIsSurvived(t *testing.T) {
	effort.Sequential(t)
	t.Parallel()
	for _, codec := range []Codec{Uncompressed, Zstd} {
		random, r := rand.New(rand.NewPCG(2, 2)), newReplica(4096, 1)
		for block := uint32(0); block < r.blocks; block += 3 { // so that the index has several pages
			r.write(1, block, logText(uint64(block), chunk.BlockSize))
		}
		x, store := mustPack(t, r, Scheme{4, 2}, codec)
		for offset := int64(0); offset < 3*unitSize; offset += pageSize {
			for _, shard := range random.Perm(6)[:2] {
				store.damaged[page{shard, offset}] = true
			}
		}
		for shard := range 6 { // no index is whole
			store.damaged[page{shard, 0}], store.damaged[page{shard, pageSize}] = shard < 5, shard > 0
		}
		wantContent(t, mustOpen(t, x.Identity, store), r, 1)
	}
}

func TestAnUnreadablePageFailsOnlyItsOwnBlock(t *testing.T) {
	t.Parallel()
	r := filledReplica(blockdata.Mixed(3, 40*chunk.BlockSize))
	x, store := mustPack(t, r, Scheme{2, 1}, Uncompressed)
	store.damaged[page{0, bodyOffset + 5*pageSize}], store.damaged[page{2, bodyOffset + 5*pageSize}] = true, true
	reader, codes, data := NewReader(x, store), make([]uint32, 40), make([]byte, 40*chunk.BlockSize)
	if err := reader.Read(t.Context(), topLayer, 0, codes, data); !errors.Is(err, ErrUnreadable) {
		t.Fatalf("with the block: %v", err)
	}
	clear(codes)
	codes[5] = chunk.Zeros // a replica has overwritten it
	if err := reader.Fill(t.Context(), topLayer, 0, codes, data); err != nil {
		t.Fatal(err)
	}
	for block, want := range r.layers[1] {
		if block != 5 && !bytes.Equal(data[block*chunk.BlockSize:][:chunk.BlockSize], want.data) {
			t.Errorf("block %d is wrong", block)
		}
	}
}

// The library decodes corrupt input without an error.
func TestWrongParityIsNotReturnedAsData(t *testing.T) {
	t.Parallel()
	for _, codec := range []Codec{Uncompressed, Zstd} {
		r := filledReplica(logText(4, 64*chunk.BlockSize))
		x, store := mustPack(t, r, Scheme{4, 2}, codec)
		for _, parity := range []int{4, 5} {
			store.pages[page{parity, bodyOffset}][100] ^= 1
		}
		err := compare(t.Context(), NewReader(x, store.without(0)), r, topLayer, 0, 1)
		if !errors.Is(err, ErrMismatch) && !errors.Is(err, ErrFormat) {
			t.Errorf("codec %d: %v", codec, err)
		}
	}
}

func TestShardsOfAnotherPackAreRefused(t *testing.T) {
	t.Parallel()
	x, store := mustPack(t, filledReplica(logText(5, chunk.BlockSize)), Scheme{2, 1}, Zstd)
	for name, change := range map[string]func(*Identity){
		"id": func(id *Identity) { id.ID++ }, "chunk": func(id *Identity) { id.Chunk.Index++ }, "file": func(id *Identity) { id.Chunk.File++ },
		"version": func(id *Identity) { id.Version++ }, "scheme": func(id *Identity) { id.Scheme = Scheme{1, 2} },
	} {
		id := x.Identity
		change(&id)
		if _, err := Open(t.Context(), id, store); !errors.Is(err, ErrMismatch) {
			t.Errorf("another %s: %v", name, err)
		}
	}
	store.pages[page{0, 0}] = store.pages[page{1, 0}]
	if _, err := Open(t.Context(), x.Identity, store.without(1, 2)); !errors.Is(err, ErrMismatch) {
		t.Errorf("shard 1 in the place of shard 0: %v", err)
	}
}

func TestReadsTakeFewRequests(t *testing.T) {
	t.Parallel()
	random, r := rand.New(rand.NewPCG(6, 6)), newReplica(2048, 1, 2, 3, 4, 5, 6, 7, 8)
	r.write(1, 0, randomBytes(6, 8<<20))
	for layer := uint32(2); layer <= 8; layer++ { // a week of snapshots
		for range 200 {
			r.write(layer, random.Uint32N(r.blocks), randomBytes(byte(layer), chunk.BlockSize))
		}
	}
	x, whole := mustPack(t, r, Scheme{4, 2}, Zstd)
	for _, c := range []struct {
		name         string
		down         []int
		first, count uint32
		calls, pages int
	}{
		{"one block", nil, 300, 1, 1, 1},
		{"1 MiB", nil, 256, 256, 1, 256},
		{"1 MiB in two units", nil, 300, 256, 2, 256},
		{"one block from parity", []int{1}, 300, 1, 1 + 4 + 1, 4 + 1},
	} {
		store := whole.without(c.down...)
		if err := NewReader(x, store).Read(t.Context(), Span{0, 8}, c.first, make([]uint32, c.count), make([]byte, c.count*chunk.BlockSize)); err != nil {
			t.Fatal(err)
		}
		if store.calls != c.calls || store.bytes != c.pages*pageSize {
			t.Errorf("%s: %d requests for %d pages, want %d for %d", c.name, store.calls, store.bytes/pageSize, c.calls, c.pages)
		}
	}
	store := whole.without()
	if err := NewReader(x, store).Fill(t.Context(), Span{3, 5}, 0, make([]uint32, r.blocks), nil); err != nil || store.calls != 0 {
		t.Errorf("a table took %d requests: %v", store.calls, err)
	}
}

func TestASnapshotThatWasDeletedBeforePackingCannotBeRead(t *testing.T) {
	t.Parallel()
	r := newReplica(256, 1, 2, 3, 4)
	r.write(1, 0, logText(1, chunk.BlockSize))
	spec, store := r.spec(Scheme{2, 1}, Uncompressed), newMemoryStore()
	spec.Layers = []uint32{2, 4}
	x, err := Write(t.Context(), spec, r, store)
	if err != nil {
		t.Fatal(err)
	}
	wantContent(t, NewReader(x, store), r, 2, 4, 5)
	for _, layer := range []uint32{1, 3} {
		if err := compare(t.Context(), NewReader(x, store), r, Span{0, layer}, 0, 1); !errors.Is(err, ErrNoLayer) {
			t.Errorf("layer %d: %v", layer, err)
		}
	}
}

func TestAnUnavailableShardIsAskedOnce(t *testing.T) {
	t.Parallel()
	r := filledReplica(randomBytes(1, 4<<20))
	x, store := mustPack(t, r, Scheme{4, 2}, Uncompressed)
	for i := range int64(unitBlocks) {
		store.damaged[page{1 + int(i%2), bodyOffset + i*pageSize}] = true
	}
	asked := 0
	store.intercept = func(_ string, at page, _ []byte) error {
		if at.shard != 0 || at.offset >= bodyOffset+unitSize {
			return nil
		}
		asked++
		return errDown
	}
	if err := NewReader(x, store).Read(t.Context(), topLayer, 0, make([]uint32, unitBlocks), make([]byte, unitSize)); err != nil || asked != 1 {
		t.Errorf("asked %d times: %v", asked, err)
	}
}

func TestInvalidReadsAreRefused(t *testing.T) {
	t.Parallel()
	x, store := mustPack(t, filledReplica(logText(7, chunk.BlockSize)), Scheme{2, 1}, Uncompressed)
	for _, q := range []request{{first: 256, codes: make([]uint32, 1)}, {first: 1<<32 - 1, codes: make([]uint32, 2)},
		{codes: make([]uint32, 2), data: make([]byte, chunk.BlockSize)}} {
		if err := NewReader(x, store).Read(t.Context(), topLayer, q.first, q.codes, q.data); !errors.Is(err, ErrInvalid) {
			t.Errorf("%d codes and %d bytes from block %d: %v", len(q.codes), len(q.data), q.first, err)
		}
	}
}

func TestACanceledReadAsksNoOtherShard(t *testing.T) {
	t.Parallel()
	r := filledReplica(logText(8, 16*chunk.BlockSize))
	x, store := mustPack(t, r, Scheme{4, 2}, Uncompressed)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	store.intercept = func(string, page, []byte) error { cancel(); return ctx.Err() }
	if err := compare(ctx, NewReader(x, store), r, topLayer, 0, 1); !errors.Is(err, context.Canceled) || store.calls != 1 {
		t.Errorf("%d requests: %v", store.calls, err)
	}
}

func BenchmarkRead(b *testing.B) {
	r := filledReplica(logText(9, 16<<20))
	for _, codec := range []Codec{Uncompressed, Zstd} {
		x, store := mustPack(b, r, Scheme{4, 2}, codec)
		for _, down := range [][]int{nil, {0, 1}} {
			for _, count := range []uint32{1, 256} {
				b.Run(fmt.Sprintf("codec=%d/down=%d/blocks=%d", codec, len(down), count), func(b *testing.B) {
					reader, random := NewReader(x, store.without(down...)), rand.New(rand.NewPCG(9, 9))
					codes, data := make([]uint32, count), make([]byte, count*chunk.BlockSize)
					b.SetBytes(int64(len(data)))
					for b.Loop() {
						clear(codes)
						if err := reader.Read(b.Context(), topLayer, random.Uint32N(r.blocks/count)*count, codes, data); err != nil {
							b.Fatal(err)
						}
					}
				})
			}
		}
	}
}
