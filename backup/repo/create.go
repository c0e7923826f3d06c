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
	// fullAttempts is how often a backup reads its whole device while it keeps finding damage.
	fullAttempts = 3
)

// errBaseUnusable means that a backup must be repeated as a full one.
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
	for attempt := 1; ; attempt++ {
		if b, err := r.create(ctx, s); !errors.Is(err, errBaseUnusable) || attempt == fullAttempts {
			return b, err
		}
	}
}

// creation is one attempt at a backup.
type creation struct {
	*reader
	source   Source
	plan     *plan
	name     name
	previous ref // the tree of the base, or else of the volume's latest backup
	known    *knownBlobs
	stats    Stats
}

func (r *Repository) create(ctx context.Context, s Source) (*Backup, error) {
	todo, err := newPlan(ctx, s)
	if err != nil {
		return nil, err
	}
	c := &creation{reader: r.newReader(), source: s, plan: todo}
	if err := c.begin(ctx); err != nil {
		return nil, err
	}
	packs := r.newPackWriter(ctx, c.name.id)
	tree, err := c.write(packs.ctx, packs)
	if uploadErr := packs.close(); uploadErr != nil {
		return nil, uploadErr
	}
	if errors.Is(err, ErrDamaged) { // of what earlier backups have stored
		if markErr := c.markCause(ctx, err); markErr != nil {
			return nil, fmt.Errorf("%w, and that cannot be recorded: %w", err, markErr)
		}
		return nil, fmt.Errorf("%w: %w", errBaseUnusable, err)
	} else if err != nil {
		return nil, err
	}
	c.stats.Data, c.stats.Uploaded = min(int64(tree.blocks)*BlockSize, s.Device.Size()), packs.uploaded
	return c.commit(ctx, tree.ref)
}

// write stores the blocks and their tree, and verifies what the tree takes from other backups.
func (c *creation) write(ctx context.Context, packs *packWriter) (entry, error) {
	var base ref
	if c.source.Base != nil {
		base = c.previous
	}
	inherited := c.newInheritance(c.name.id)
	tree, err := newTreeWriter(ctx, c.reader, packs, inherited, base)
	if err != nil {
		return entry{}, err
	}
	err = pipeline(ctx, blocksInFlight, c.readAll, func(b encodedBlock) error {
		if err := c.storeBlob(packs, &b); err != nil {
			return err
		}
		if c.stats.Read += b.read; c.source.Progress != nil {
			c.source.Progress(min((b.number+1)*BlockSize, c.source.Device.Size()))
		}
		packs.heartbeat()
		return tree.set(ctx, b.number, b.content)
	})
	if err != nil {
		return entry{}, err
	}
	root, err := tree.finish()
	if err != nil {
		return entry{}, err
	}
	packs.flush() // the upload overlaps with the verification
	inherited.onPack = packs.heartbeat
	// Damage seldom affects just one pack, so a backup that replaces damaged data trusts no other.
	return root, inherited.verify(ctx, root, c.source.Base == nil && len(c.known.damaged) > 0)
}

// readAll starts a task for each block.
func (c *creation) readAll(ctx context.Context, start starter[encodedBlock]) (err error) {
	var leaf node
	leafNumber := int64(-1)
	for _, r := range c.plan.ranges {
		if r.zero {
			err = c.walkBlocks(ctx, c.previous, r.from, r.to, func(number int64, _ content) error {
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
			err = start(func() (encodedBlock, error) { return c.encode(ctx, number, old) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// previousLeaf reads a leaf of the previous backup for deduplication and patches. A backup can do
// without it.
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

// commit writes the manifest, unless a prune has given up on this backup.
func (c *creation) commit(ctx context.Context, tree ref) (*Backup, error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if pinned, err := c.exists(ctx, runningDir+c.name.String()); err != nil {
		return nil, err
	} else if !pinned {
		if _, err := readConfig(ctx, c.store, configKey); errors.Is(err, ErrNoRepository) {
			return nil, fmt.Errorf("%w any longer; check that its file system is mounted", err)
		}
		return nil, errors.New("the backup made no progress for a day, and a prune has discarded it; start it again")
	}
	m := manifest{Description: c.source.Description, Size: c.source.Device.Size(), Stats: c.stats, Tree: tree,
		Avoids: c.known.damaged.fingerprint()}
	if err := c.putJSON(ctx, backupsDir+c.name.String(), m); err != nil {
		return nil, err
	}
	return m.backup(c.name), nil
}
