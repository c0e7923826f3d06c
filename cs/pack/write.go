package pack

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"

	"pstorage/cs/chunk"
)

// Write packs a source, which must not change meanwhile. If it succeeds, all shards are durable
// (PackDurable), and it has read them back and found that they decode to the bytes of the source
// (PackVerify). Otherwise the caller removes the shards, and does not use the pack's ID again.
func Write(ctx context.Context, spec Spec, source Source, store Store) (*Index, error) {
	x, err := write(ctx, &spec, source, store)
	if err == nil && !spec.SkipVerify {
		x, err = verify(ctx, &spec, x, source, store)
	}
	if err != nil {
		return nil, fmt.Errorf("write %v: %w", spec.Identity, err)
	}
	return x, nil
}

func write(ctx context.Context, spec *Spec, source Source, store Store) (*Index, error) {
	x, err := newIndex(ctx, spec, source)
	if err != nil {
		return nil, err
	}
	if err := writeBodies(ctx, spec, x, source, store); err != nil {
		return nil, err
	}
	return x, concurrently(spec.Scheme.Shards(), func(shard int) error { return finishShard(ctx, x, shard, store) })
}

// newIndex returns the index that the pack would have if no block could be compressed. It refuses
// the chunk if that pack exceeds a limit, so that no work is done in vain.
func newIndex(ctx context.Context, spec *Spec, source Source) (*Index, error) {
	if err := spec.check(); err != nil {
		return nil, err
	}
	extents, err := spec.plan(ctx, source)
	if err != nil {
		return nil, err
	}
	x := &Index{Identity: spec.Identity, Blocks: spec.Blocks, Layers: spec.Layers, digests: make([][sha256.Size]byte, spec.Scheme.Shards())}
	count, err := x.setExtents(extents)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTooLarge, err)
	}
	if x.slots = newSlots(count, nil); x.layout().bodySize() > maxBody {
		return nil, fmt.Errorf("%w: it has %d MiB of data, and each of %d data shards holds %d MiB", ErrTooLarge, x.DataSize()>>20, spec.Scheme.Data, maxBody>>20)
	}
	size := len(x.encode(0))
	if spec.Codec != Uncompressed {
		size += int(count)*3/2 + pageSize // at worst, every other slot is compressed
	}
	if size > MaxIndexSize {
		return nil, fmt.Errorf("%w: the index of its %d extents takes more than %d KiB", ErrTooLarge, len(extents), MaxIndexSize>>10)
	}
	return x, nil
}

// writeBodies writes the stream, and completes the index with the slots and the digests.
func writeBodies(ctx context.Context, spec *Spec, x *Index, source Source, store Store) error {
	rows, window, buffer := newRowWriter(spec.Scheme, store), newWindow(), make([]byte, 2*chunk.BlockSize)
	var sizes, checksums []byte
	for b := range x.batches {
		if err := window.load(ctx, spec, source, b); err != nil {
			return err
		}
		for _, p := range b.blocks {
			slot := window.block(p.block)
			checksums = binary.LittleEndian.AppendUint32(checksums, chunk.ToCRC(spec.Chunk, p.block, window.codes[p.block-window.first], slot))
			if spec.Codec == Zstd {
				slot = compress(slot, buffer)
			}
			sizes = append(sizes, byte(len(slot)/slotUnit-1))
			if err := rows.append(ctx, slot); err != nil {
				return err
			}
		}
	}
	if compressed := newSlots(x.slots.count, sizes); compressed.streamLength() < x.slots.streamLength() {
		x.slots = compressed
	}
	if err := rows.append(ctx, checksums); err != nil {
		return err
	}
	if err := rows.writeRow(ctx); err != nil {
		return err
	}
	for shard, h := range rows.hashes {
		h.Sum(x.digests[shard][:0])
	}
	return nil
}

// finishShard writes the index of a shard whose body is complete, and makes both durable.
func finishShard(ctx context.Context, x *Index, shard int, store Store) error {
	err := store.WriteShard(ctx, shard, 0, x.encode(shard))
	if err == nil {
		err = store.SyncShard(ctx, shard)
	}
	return inShard(shard, err)
}

// rowWriter cuts a stream into rows, and writes each with its parity.
type rowWriter struct {
	scheme Scheme
	store  Store
	row    []byte // the part of the stream that is not written yet
	parity []byte
	offset int64 // of the row in each shard
	hashes []hash.Hash
}

func newRowWriter(scheme Scheme, store Store) *rowWriter {
	w := &rowWriter{scheme: scheme, store: store, offset: bodyOffset,
		row: make([]byte, 0, scheme.Data*unitSize), parity: make([]byte, scheme.Parity*unitSize)}
	for range scheme.Shards() {
		w.hashes = append(w.hashes, sha256.New())
	}
	return w
}

func (w *rowWriter) append(ctx context.Context, p []byte) error {
	for len(p) > 0 {
		n := min(len(p), cap(w.row)-len(w.row))
		if w.row, p = append(w.row, p[:n]...), p[n:]; len(w.row) < cap(w.row) {
			break
		}
		if err := w.writeRow(ctx); err != nil {
			return err
		}
	}
	return nil
}

// writeRow writes a full row, or the last one.
func (w *rowWriter) writeRow(ctx context.Context) error {
	if err := ctx.Err(); err != nil || len(w.row) == 0 {
		return err
	}
	size := int(layout{int64(w.scheme.Data), int64(len(w.row))}.unit(0))
	padded := w.row[:w.scheme.Data*size]
	clear(padded[len(w.row):])
	units := append(split(padded, w.scheme.Data, size), split(w.parity, w.scheme.Parity, size)...)
	if err := w.scheme.code().Encode(units); err != nil {
		return err
	}
	err := concurrently(len(units), func(shard int) error {
		w.hashes[shard].Write(units[shard])
		return inShard(shard, w.store.WriteShard(ctx, shard, w.offset, units[shard]))
	})
	w.row, w.offset = w.row[:0], w.offset+unitSize
	return err
}

// split returns the first count units of a buffer.
func split(p []byte, count, size int) (units [][]byte) {
	for i := range count {
		units = append(units, p[i*size:(i+1)*size:(i+1)*size])
	}
	return units
}
