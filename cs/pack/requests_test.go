package pack

import (
	"bytes"
	"errors"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"pstorage/cs/chunk"
)

// execute sends the requests of a plan.
func execute(t *testing.T, p *Plan, x *Index, shards Shards) {
	t.Helper()
	for _, q := range p.Requests {
		if q.Shard >= x.Scheme.Data {
			t.Fatalf("%v: a request for parity shard %d", x.Scheme, q.Shard)
		}
		if err := shards.ReadShard(t.Context(), q.Shard, q.Offset, q.Dst); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAPlanReadsAsTheReplica(t *testing.T) {
	t.Parallel()
	var plan Plan // reused, as by a client
	for seed, scheme := range []Scheme{{2, 1}, {2, 1}, {8, 3}, {8, 3}, {1, 2}} {
		random, r := rand.New(rand.NewPCG(uint64(seed), 3)), newReplica(chunk.MinBlocks, 1, 4)
		r.write(1, 10, logText(uint64(seed), 100*chunk.BlockSize))
		r.write(1, 110, randomBytes(byte(seed), 50*chunk.BlockSize))
		r.scribble(random, 4, 8)
		x, store := mustPack(t, r, scheme, Codec(seed%2))
		for range 25 {
			first, span := random.Uint32N(r.blocks-60), []Span{{0, 1}, {0, 4}, {2, 4}, {0, 9}}[random.IntN(4)]
			codes := make([]uint32, 1+random.IntN(60))
			codes[random.IntN(len(codes))] = chunk.Zeros // the caller has this block already
			got := bytes.Repeat([]byte{0xee}, len(codes)*chunk.BlockSize)
			wantCodes, want := slices.Clone(codes), bytes.Clone(got)
			if err := errors.Join(r.Fill(t.Context(), span, first, wantCodes, want), plan.Prepare(x, span, first, codes, got)); err != nil {
				t.Fatal(err)
			}
			execute(t, &plan, x, store)
			if err := plan.Finish(); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(got, want) || !slices.EqualFunc(codes, wantCodes, func(a, b uint32) bool { return kindOf(a) == kindOf(b) }) {
				t.Fatalf("seed %d: wrong content in %d blocks from %d in %v", seed, len(codes), first, span)
			}
		}
	}
}

func TestAPlanReadsUncompressedBlocksInPlace(t *testing.T) {
	t.Parallel()
	x, _ := mustPack(t, filledReplica(logText(1, 63*chunk.BlockSize)), Scheme{4, 2}, Uncompressed) // 16 blocks in each shard
	var plan Plan
	data := make([]byte, 10*chunk.BlockSize)
	if err := plan.Prepare(x, topLayer, 12, make([]uint32, 10), data); err != nil || len(plan.Requests) != 2 || plan.Compressed() != 0 {
		t.Fatalf("%d requests and %d compressed blocks, %v; want one request for each of two shards", len(plan.Requests), plan.Compressed(), err)
	}
	if a, b := plan.Requests[0], plan.Requests[1]; a.Shard != 0 || b.Shard != 1 || &a.Dst[0] != &data[0] || &b.Dst[0] != &data[4*chunk.BlockSize] {
		t.Errorf("the requests for shards %d and %d do not fill the caller's buffer", a.Shard, b.Shard)
	}
}

func TestAReusedPlanAllocatesNothing(t *testing.T) {
	for _, codec := range []Codec{Uncompressed, Zstd} {
		x, _ := mustPack(t, filledReplica(logText(1, 63*chunk.BlockSize)), Scheme{4, 2}, codec)
		var plan Plan
		codes, data := make([]uint32, 40), make([]byte, 40*chunk.BlockSize)
		allocations := testing.AllocsPerRun(20, func() {
			clear(codes)
			if err := plan.Prepare(x, topLayer, 5, codes, data); err != nil {
				t.Fatal(err)
			}
		})
		if allocations != 0 {
			t.Errorf("codec %d: %v allocations", codec, allocations)
		}
	}
}

func TestAPlanReportsErrors(t *testing.T) {
	t.Parallel()
	r := newReplica(chunk.MinBlocks, 1, 4)
	r.write(1, 0, logText(1, 8*chunk.BlockSize))
	x, _ := mustPack(t, r, Scheme{2, 1}, Zstd)
	var plan Plan
	data := make([]byte, 2*chunk.BlockSize)
	if err := plan.Prepare(x, topLayer, 0, make([]uint32, 2), data); err != nil || plan.Compressed() != 2 {
		t.Fatalf("%d compressed blocks, %v", plan.Compressed(), err)
	}
	if plan.Finish() == nil {
		t.Error("slots that were never read have been expanded")
	}
	if err := plan.Prepare(x, Span{0, 2}, 0, make([]uint32, 2), data); !errors.Is(err, ErrNoLayer) || len(plan.Requests) != 0 {
		t.Errorf("a deleted snapshot: %d requests, %v", len(plan.Requests), err)
	}
	if err := plan.Prepare(x, topLayer, r.blocks-1, make([]uint32, 2), data); !errors.Is(err, ErrInvalid) {
		t.Errorf("beyond the chunk: %v", err)
	}
}

func TestAPlanDecodesWhatMissingShardsHave(t *testing.T) {
	t.Parallel()
	var plan Plan
	for _, scheme := range []Scheme{{2, 1}, {4, 2}, {1, 2}} {
		for _, codec := range []Codec{Uncompressed, Zstd} {
			want := logText(1, 63*chunk.BlockSize)
			x, store := mustPack(t, filledReplica(want), scheme, codec)
			for plan.Missing = 0; plan.Missing < 1<<scheme.Shards(); plan.Missing++ {
				const first, n = 10, 24
				got := make([]byte, n*chunk.BlockSize)
				err := plan.Prepare(x, topLayer, first, make([]uint32, n), got)
				if errors.Is(err, ErrUnreadable) && bits.OnesCount32(plan.Missing) > scheme.Parity {
					continue
				}
				for _, q := range plan.Requests {
					if plan.isMissing(q.Shard) {
						t.Fatalf("%v without %b: a request for shard %d", scheme, plan.Missing, q.Shard)
					}
					err = errors.Join(err, store.ReadShard(t.Context(), q.Shard, q.Offset, q.Dst))
				}
				if err := errors.Join(err, plan.Finish()); err != nil || !bytes.Equal(got, want[first*chunk.BlockSize:][:len(got)]) {
					t.Fatalf("%v without %b, codec %d: wrong content, %v", scheme, plan.Missing, codec, err)
				}
			}
		}
	}
}

func TestAPlanRefusesWhatItDecodesFromAWrongShard(t *testing.T) {
	t.Parallel()
	x, store := mustPack(t, filledReplica(logText(1, 63*chunk.BlockSize)), Scheme{4, 2}, Uncompressed)
	plan := Plan{Missing: 1}
	err := plan.Prepare(x, topLayer, 0, make([]uint32, 1), make([]byte, chunk.BlockSize))
	for _, q := range plan.Requests {
		err = errors.Join(err, store.ReadShard(t.Context(), q.Shard, q.Offset, q.Dst))
	}
	if err != nil {
		t.Fatal(err)
	}
	plan.Requests[0].Dst[9]++
	if err := plan.Finish(); !errors.Is(err, ErrMismatch) {
		t.Errorf("got %v, want a mismatch", err)
	}
}
