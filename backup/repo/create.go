package repo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"pstorage/backup"
	"pstorage/blockstore/block"
)

const (
	// blocksInFlight is how many blocks are read, hashed and sealed at a time.
	blocksInFlight = 16
	// commitTimeout limits the time from the last check of a backup's pin to its manifest.
	commitTimeout = 10 * time.Minute
)

// errBaseUnusable means that an incremental backup must be repeated as a full one.
var errBaseUnusable = errors.New("the previous backup is deleted or damaged")

// Source is what a backup reads.
type Source struct {
	Description
	Device block.Device // a snapshot, which does not change
	// Base and Changed make the backup incremental. Changed describes the changes since the
	// snapshot of Base. If Base is deleted or damaged, the whole device is read.
	Base    *Backup
	Changed backup.Changed
	// Similar names volumes whose backups probably share blocks with this one.
	Similar []string
	// Progress receives the offset that has been reached. It may be nil.
	Progress func(position int64)
}

func (s Source) validate() error {
	switch size := s.Device.Size(); {
	case s.Volume == "":
		return errors.New("the backup has no volume name")
	case size > MaxVolumeSize:
		return fmt.Errorf("cannot back up %d bytes: the limit is 1 PiB", size)
	case len(s.Metadata) > MaxMetadata:
		return fmt.Errorf("the volume's configuration has %d bytes, but a backup holds at most %d", len(s.Metadata), MaxMetadata)
	case len(s.Metadata) > 0 && !json.Valid(s.Metadata):
		return errors.New("the backup's metadata is not valid JSON")
	}
	return nil
}

// Create backs up a device. If it fails, the next attempt reuses the blocks that were uploaded.
func (r *Repository) Create(ctx context.Context, s Source) (*Backup, error) {
	if err := s.validate(); err != nil {
		return nil, err
	}
	if s.Base != nil && s.Changed != nil && s.Base.Err == nil && s.Base.Size <= s.Device.Size() {
		if b, err := r.create(ctx, s); !errors.Is(err, errBaseUnusable) {
			return b, err
		}
	}
	s.Base, s.Changed = nil, nil
	return r.create(ctx, s)
}

// creation is one attempt at a backup.
type creation struct {
	*reader
	source   Source
	name     name
	previous ref // the tree of the base, or else of the volume's latest backup
	known    *knownBlobs
	stats    Stats
}

func (r *Repository) create(ctx context.Context, s Source) (*Backup, error) {
	todo, err := blocksToRead(ctx, s)
	if err != nil {
		return nil, err
	}
	c := &creation{reader: r.newReader(), source: s}
	if err := c.begin(ctx, todo); err != nil {
		return nil, err
	}
	packs := r.newPackWriter(ctx, c.name.id)
	tree, err := c.write(packs.ctx, packs, todo)
	if uploadErr := packs.close(); uploadErr != nil {
		return nil, uploadErr
	}
	if errors.Is(err, ErrDamaged) { // only the base's tree is read
		return nil, fmt.Errorf("%w: %w", errBaseUnusable, err)
	} else if err != nil {
		return nil, err
	}
	c.stats.Data, c.stats.Uploaded = min(int64(tree.blocks)*BlockSize, s.Device.Size()), packs.uploaded
	return c.commit(ctx, tree.ref)
}

// blockRange is a range of block numbers.
type blockRange struct {
	from, to int64
	zero     bool // known to be zeros, so it needs no read
}

// blocksToRead returns the blocks that have changed or, without a base, that have data.
func blocksToRead(ctx context.Context, s Source) (todo []blockRange, _ error) {
	add := func(r blockRange) {
		last := len(todo) - 1
		if last >= 0 {
			r.from = max(r.from, todo[last].to)
		}
		if last >= 0 && todo[last].to == r.from && todo[last].zero == r.zero {
			todo[last].to = max(r.from, r.to)
		} else if r.from < r.to {
			todo = append(todo, r)
		}
	}
	extents := s.Changed
	if s.Base == nil {
		extents = s.Device.Extents
	}
	err := backup.EachExtent(ctx, extents, 0, s.Device.Size(), func(x block.Extent) error {
		if s.Base == nil && x.Zero || s.Base != nil && !x.Allocated {
			return nil
		}
		from, to := x.Offset/BlockSize, blocksIn(x.Offset+x.Length)
		if x.Zero { // the blocks at its ends may also contain data
			add(blockRange{from: from, to: blocksIn(x.Offset)})
			add(blockRange{from: from, to: (x.Offset + x.Length) / BlockSize, zero: true})
		}
		add(blockRange{from: from, to: to})
		return nil
	})
	return todo, err
}

// blocksIn returns the number of blocks that size bytes occupy.
func blocksIn(size int64) int64 { return (size + BlockSize - 1) / BlockSize }

// encodedBlock is a block on its way into the tree.
type encodedBlock struct {
	number int64
	read   int64
	ref    ref         // only the digest is set while the block is in the buffer
	buffer *blobBuffer // nil if the block is zeros or already stored
	sealed []byte
}

// write stores the blocks and their tree.
func (c *creation) write(ctx context.Context, packs *packWriter, todo []blockRange) (entry, error) {
	var base ref
	if c.source.Base != nil {
		base = c.previous
	}
	tree, err := newTreeWriter(ctx, c.reader, packs, base)
	if err != nil {
		return entry{}, err
	}
	produce := func(ctx context.Context, start starter[encodedBlock]) error { return c.readAll(ctx, todo, start) }
	err = pipeline(ctx, blocksInFlight, produce, func(b encodedBlock) error {
		at, err := c.storeBlock(packs, b)
		if err != nil {
			return err
		}
		if c.stats.Read += b.read; c.source.Progress != nil {
			c.source.Progress(min((b.number+1)*BlockSize, c.source.Device.Size()))
		}
		packs.heartbeat()
		return tree.set(ctx, b.number, at)
	})
	if err != nil {
		return entry{}, err
	}
	return tree.finish()
}

// readAll starts a task for each block.
func (c *creation) readAll(ctx context.Context, todo []blockRange, start starter[encodedBlock]) (err error) {
	var leaf node
	leafNumber := int64(-1)
	for _, r := range todo {
		if r.zero {
			err = c.walkBlocks(ctx, c.previous, r.from, r.to, func(number int64, _ ref) error {
				return start(func() (encodedBlock, error) { return encodedBlock{number: number}, nil })
			})
		}
		for number := r.from; number < r.to && !r.zero && err == nil; number++ {
			if number/fanout != leafNumber {
				leafNumber = number / fanout
				if leaf, err = c.previousLeaf(ctx, number); err != nil {
					return err
				}
			}
			old := leaf.child(slotOf(number, 1))
			err = start(func() (encodedBlock, error) { return c.encode(number, old) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// previousLeaf reads a leaf of the previous backup for deduplication, which can do without it.
func (c *creation) previousLeaf(ctx context.Context, number int64) (node, error) {
	leaf, err := c.leaf(ctx, c.previous, number)
	if errors.Is(err, ErrDamaged) {
		return nil, nil
	}
	for _, e := range leaf {
		c.known.add(e.ref)
	}
	return leaf, err
}

// encode reads a block, and seals it unless the repository has it. old is the block at the same
// offset in the previous backup.
func (c *creation) encode(number int64, old ref) (encodedBlock, error) {
	buffer := getBuffer()
	defer buffer.release()
	data, offset := buffer[:BlockSize], number*BlockSize
	b := encodedBlock{number: number, read: min(BlockSize, c.source.Device.Size()-offset)}
	clear(data[b.read:])
	if err := backup.ReadAt(c.source.Device, data[:b.read], offset); err != nil || block.IsZero(data) {
		return b, err
	}
	b.ref.digest = c.keys.digest(data)
	if old.digest == b.ref.digest && c.known.trusts(old) {
		b.ref = old
	} else if stored, found := c.known.find(b.ref.digest); found {
		b.ref = stored
	} else {
		b.buffer = getBuffer()
		b.sealed = c.codec.sealBlob(b.buffer[:0], b.ref.digest, data)
	}
	return b, nil
}

func (c *creation) storeBlock(packs *packWriter, b encodedBlock) (ref, error) {
	if b.buffer == nil {
		return b.ref, nil
	}
	defer b.buffer.release()
	if stored, found := c.known.find(b.ref.digest); found { // an equal block was in flight
		return stored, nil
	}
	at, err := packs.add(b.ref.digest, b.sealed)
	c.known.add(at)
	return at, err
}

// commit writes the manifest, unless a prune has given up on this backup.
func (c *creation) commit(ctx context.Context, tree ref) (*Backup, error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if pinned, err := c.exists(ctx, runningDir+c.name.String()); err != nil {
		return nil, err
	} else if !pinned {
		return nil, errors.New("the backup made no progress for a day, and a prune has discarded it; start it again")
	}
	m := manifest{Description: c.source.Description, Size: c.source.Device.Size(), Stats: c.stats, Tree: tree,
		Avoids: c.known.damaged.fingerprint()}
	if err := c.putJSON(ctx, backupsDir+c.name.String(), m); err != nil {
		return nil, err
	}
	return m.backup(c.name), nil
}
