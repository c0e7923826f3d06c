package pack

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"pstorage/cs/chunk"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// golden returns the content of a golden file, after it has stored current there if asked to.
func golden(t testing.TB, name string, current []byte) []byte {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, current, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// sampleReplica has extents of each kind in two layers, and blocks that do and do not compress.
func sampleReplica() *replica {
	r := newReplica(256, 1, 300)
	r.write(1, 0, bytes.Repeat([]byte("pstorage"), 3*chunk.BlockSize/8))
	r.write(1, 200, randomBytes(1, 2*chunk.BlockSize))
	r.write(300, 1, bytes.Repeat([]byte("snapshot"), chunk.BlockSize/8))
	r.mark(300, 2, 5, chunk.Zeros)
	r.mark(300, 255, 1, chunk.Lost)
	return r
}

// This pins the index, the layout of the rows, and the matrix of the library.
func TestUncompressedShardsNeverChange(t *testing.T) {
	t.Parallel()
	var got []byte
	add := func(name string, r *replica, scheme Scheme) {
		_, store := mustPack(t, r, scheme, Uncompressed)
		sum := sha256.New()
		for shard := range scheme.Shards() {
			sum.Write(store.shard(shard))
		}
		got = fmt.Appendf(got, "%s %v %x\n", name, scheme, sum.Sum(nil))
	}
	small := filledReplica(randomBytes(2, 31*chunk.BlockSize))
	for _, scheme := range append(erasureCodes(), Scheme{1, 0}, Scheme{1, 2}) {
		add("small", small, scheme)
	}
	add("layers", sampleReplica(), Scheme{4, 2})
	add("rows", filledReplica(randomBytes(3, 5<<20)), Scheme{2, 1})
	if !bytes.Equal(got, golden(t, "v1.sha256", got)) {
		t.Errorf("the shards differ from those of the golden file:\n%s", got)
	}
}

// Another version of the compressor can write other frames, so this pack is only read.
func TestACompressedPackStaysReadable(t *testing.T) {
	t.Parallel()
	r := sampleReplica()
	written, current := mustPack(t, r, Scheme{2, 1}, Zstd)
	store := newMemoryStore()
	for shard := range 3 {
		p := golden(t, fmt.Sprintf("v1.zstd.%d", shard), current.shard(shard))
		if err := errors.Join(store.WriteShard(t.Context(), shard, 0, p[:pageSize]), store.WriteShard(t.Context(), shard, bodyOffset, p[pageSize:])); err != nil {
			t.Fatal(err)
		}
	}
	for shard := range 3 {
		reader := mustOpen(t, written.Identity, store.without(shard))
		wantContent(t, reader, r, 1, 300)
		if err := Check(t.Context(), reader.index, store); err != nil || reader.index.Codec() != Zstd {
			t.Errorf("codec %d: %v", reader.index.Codec(), err)
		}
	}
}

func TestEveryChangedOrMissingByteOfAnIndexIsNoticed(t *testing.T) {
	t.Parallel()
	x, _ := mustPack(t, sampleReplica(), Scheme{4, 2}, Zstd)
	p := x.encode(3)
	h, err := decodeHeader(p)
	if err != nil {
		t.Fatal(err)
	}
	for i := range h.Length {
		changed := bytes.Clone(p)
		changed[i] ^= 0x10
		for _, wrong := range [][]byte{changed, p[:i]} {
			if _, _, err := DecodeIndex(wrong); !errors.Is(err, ErrFormat) {
				t.Errorf("byte %d of %d: %v", i, len(wrong), err)
			}
		}
	}
}

func TestTheIndexOfAFullChunkIsSmall(t *testing.T) {
	t.Parallel()
	x := &Index{Scheme: Scheme{4, 2}, Blocks: 16384, Layers: []uint32{1}, digests: make([][sha256.Size]byte, 6)}
	count, err := x.setExtents([]extent{{layer: 1, count: x.Blocks, kind: kindData}})
	if x.slots = newSlots(count, nil); err != nil || x.MemorySize() > 512 {
		t.Errorf("%d bytes: %v", x.MemorySize(), err)
	}
	if x.slots = newSlots(count, make([]byte, count)); x.MemorySize() < 16<<10 || x.MemorySize() > 18<<10 {
		t.Errorf("%d bytes with compression", x.MemorySize())
	}
}

// repeating is Shards whose bodies repeat some bytes.
type repeating []byte

func (r repeating) ReadShard(_ context.Context, _ int, _ int64, p []byte) error {
	for len(p) > 0 && len(r) > 0 {
		p = p[copy(p, r):]
	}
	return nil
}

// Whatever index is accepted survives encoding, and no body makes its reader panic.
func FuzzPack(f *testing.F) {
	for _, codec := range []Codec{Uncompressed, Zstd} {
		x, store := mustPack(f, sampleReplica(), Scheme{2, 1}, codec)
		f.Add(bytes.TrimRight(x.encode(1), "\x00"), store.pages[page{0, bodyOffset}][:256])
	}
	f.Fuzz(func(t *testing.T, p, body []byte) {
		p = append(bytes.Clone(p), make([]byte, headerSize)...)
		if length := int(binary.LittleEndian.Uint32(p[16:])); length >= checkedFrom && length <= len(p) {
			binary.LittleEndian.PutUint32(p[len(magic):], crc32.Checksum(p[checkedFrom:length], castagnoli))
		}
		x, shard, err := DecodeIndex(p)
		if err != nil {
			if !errors.Is(err, ErrFormat) {
				t.Fatal(err)
			}
			return
		}
		again, _, err := DecodeIndex(x.encode(shard))
		if err != nil || !reflect.DeepEqual(again, x) {
			t.Fatalf("%+v becomes %+v: %v", x, again, err)
		}
		err = NewReader(x, repeating(body)).Read(t.Context(), Span{0, 1<<32 - 1}, 0, make([]uint32, 16), make([]byte, 16*chunk.BlockSize))
		if err != nil && !errors.Is(err, ErrFormat) {
			t.Fatal(err)
		}
	})
}
