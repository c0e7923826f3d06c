package repo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"pstorage/backup/objects"
)

// These limits keep the cost of deduplication independent of the size of the repository.
const (
	// maxKnownBlobs is the number of blobs that a backup can look up by their contents.
	maxKnownBlobs = 1 << 19
	// maxResumed is the number of interrupted attempts whose uploads are reused.
	maxResumed = 32
	// maxDonors is the number of backups that are searched for equal blocks.
	maxDonors = 9
	// sampleSize is the number of listed backups among which donors are chosen. It fits in a page.
	sampleSize = 900
	// minBlocksForDonors is the size of the smallest increment that is worth searching for.
	minBlocksForDonors = 32
	// A backup reads spareNodes nodes of its donors, and one more for each blocksPerNode blocks.
	spareNodes    = 32
	blocksPerNode = 64
)

// knownBlobs finds stored blobs by their contents. It is safe for concurrent use.
type knownBlobs struct {
	damaged packSet

	mu    sync.Mutex
	blobs []ref
	index map[uint64]int32 // by a prefix of the digest, to save memory
}

func (k *knownBlobs) trusts(blob ref) bool { return !k.damaged[blob.pack] }

func (k *knownBlobs) add(blob ref) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, found := k.index[blob.digest.prefix()]; !found && len(k.blobs) < maxKnownBlobs && k.trusts(blob) {
		k.index[blob.digest.prefix()] = int32(len(k.blobs))
		k.blobs = append(k.blobs, blob)
	}
}

func (k *knownBlobs) find(id digest) (ref, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if i, found := k.index[id.prefix()]; found && k.blobs[i].digest == id {
		return k.blobs[i], true
	}
	return ref{}, false
}

// begin names the backup, chooses the existing data that it may reference, and pins that data.
func (c *creation) begin(ctx context.Context) error {
	damagedPacks, err := c.damagedPacks(ctx)
	if err != nil {
		return err
	}
	c.known = &knownBlobs{damaged: damagedPacks, index: map[uint64]int32{}}
	if err := c.verifyBase(ctx); err != nil {
		return err
	}
	latest, unfinished, err := c.chooseName(ctx)
	if err != nil {
		return err
	}
	blocks := c.plan.blocksToRead()
	search := c.source.Base == nil || blocks >= minBlocksForDonors
	donors, err := c.chooseDonors(ctx, latest, search)
	if err != nil {
		return err
	}
	if donors, unfinished, err = c.pin(ctx, donors, unfinished); err != nil {
		return err
	}
	if c.source.Base != nil && !slices.Contains(donors, c.source.Base) {
		return errBaseUnusable
	}
	if len(donors) > 0 {
		c.previous = donors[0].tree
	}
	if err := c.learnUploads(ctx, unfinished); err != nil || !search && len(donors) == 1 {
		return err
	}
	return c.learnTrees(ctx, donors, spareNodes+blocks/blocksPerNode)
}

// verifyBase fails if the base uses a pack that a check has found damaged since.
func (c *creation) verifyBase(ctx context.Context) error {
	base := c.source.Base
	if base == nil || len(c.known.damaged) == 0 || base.avoids == c.known.damaged.fingerprint() {
		return nil
	}
	err := c.walk(ctx, base.tree, func(at content, _ int, _ int64) (bool, error) {
		for _, blob := range at.blobs() {
			if !c.known.trusts(blob) {
				return false, errBaseUnusable
			}
		}
		return true, nil
	})
	if errors.Is(err, ErrDamaged) {
		return errBaseUnusable
	}
	return err
}

// chooseName numbers the backup. It returns the volume's latest backup, if any, and the attempts
// that have started since.
func (c *creation) chooseName(ctx context.Context) (latest, unfinished []root, err error) {
	c.name = name{series: c.keys.series(c.source.Volume), id: newID()}
	if latest, err = c.newest(ctx, c.name.series); err != nil {
		return nil, nil, err
	}
	for started, err := range c.listSeries(ctx, runningDir, c.name.series) {
		if err != nil {
			return nil, nil, err
		}
		if len(unfinished) == maxResumed || len(latest) > 0 && started.sequence <= latest[0].sequence {
			break
		}
		unfinished = append(unfinished, started)
	}
	for _, other := range slices.Concat(latest, unfinished) {
		if other.sequence == math.MaxUint64 {
			return nil, nil, fmt.Errorf("%v has the invalid object %s; delete it", c.store, other.key)
		}
		c.name.sequence = max(c.name.sequence, other.sequence)
	}
	c.name.sequence++
	return latest, unfinished, nil
}

// newest returns the latest backup of a series, or nothing.
func (r *Repository) newest(ctx context.Context, series ID) ([]root, error) {
	for latest, err := range r.listSeries(ctx, backupsDir, series) {
		return []root{latest}, err
	}
	return nil, nil
}

// chooseDonors returns the backups whose blocks may be reused, the most promising first.
func (c *creation) chooseDonors(ctx context.Context, latest []root, search bool) (donors []*Backup, err error) {
	candidates := latest
	if base := c.source.Base; base != nil {
		donors, candidates = []*Backup{base}, slices.DeleteFunc(latest, func(r root) bool { return r.id == base.ID })
	}
	if search {
		others, err := c.otherVolumes(ctx)
		if err != nil {
			return nil, err
		}
		candidates = append(candidates, others...)
	}
	loaded, err := c.loadAll(ctx, candidates)
	return append(donors, slices.DeleteFunc(loaded, func(b *Backup) bool { return b.Err != nil })...), err
}

// otherVolumes returns the latest backups of the similar volumes, and then of a sample of others.
func (c *creation) otherVolumes(ctx context.Context) (chosen []root, _ error) {
	for _, volume := range c.source.Similar[:min(len(c.source.Similar), maxDonors-1)] {
		latest, err := c.newest(ctx, c.keys.series(volume))
		if err != nil {
			return nil, err
		}
		chosen = append(chosen, latest...)
	}
	sample, err := c.sampleVolumes(ctx)
	for _, other := range sample {
		repeated := slices.ContainsFunc(chosen, func(r root) bool { return r.series == other.series })
		if len(chosen) < maxDonors-1 && other.series != c.name.series && !repeated {
			chosen = append(chosen, other)
		}
	}
	return chosen, err
}

// sampleVolumes returns the latest backup of each volume in one page, the most recent first.
func (r *Repository) sampleVolumes(ctx context.Context) (sample []root, _ error) {
	listed := 0
	for info, err := range r.store.List(ctx, backupsDir) {
		if err != nil {
			return nil, err
		}
		if found, ok := parseRoot(backupsDir, info.Key); ok && (len(sample) == 0 || sample[len(sample)-1].series != found.series) {
			found.modified = info.Modified
			sample = append(sample, found)
		}
		if listed++; listed == sampleSize {
			break
		}
	}
	slices.SortStableFunc(sample, func(a, b root) int { return b.modified.Compare(a.modified) })
	return sample, nil
}

// pin announces which data the backup may reference, and returns the part that is still retained.
// A prune that misses the pin has listed the roots earlier, and so has seen that part.
func (c *creation) pin(ctx context.Context, donors []*Backup, unfinished []root) (kept []*Backup, resumed []root, err error) {
	var p pin
	var keys []string
	for _, b := range donors {
		p.Trees, keys = append(p.Trees, b.tree), append(keys, b.key())
	}
	for _, attempt := range unfinished {
		p.Uploads, keys = append(p.Uploads, attempt.id), append(keys, attempt.key)
	}
	if err := c.putJSON(ctx, runningDir+c.name.String(), p); err != nil {
		return nil, nil, err
	}
	retained := make([]bool, len(keys))
	err = inParallel(ctx, parallelRequests, len(keys), func(ctx context.Context, i int) (err error) {
		retained[i], err = c.exists(ctx, keys[i])
		return err
	})
	return selected(donors, retained), selected(unfinished, retained[len(donors):]), err
}

func selected[T any](all []T, keep []bool) (kept []T) {
	for i, v := range all {
		if keep[i] {
			kept = append(kept, v)
		}
	}
	return kept
}

// learnUploads makes the blobs of unfinished attempts known.
func (c *creation) learnUploads(ctx context.Context, attempts []root) error {
	for _, attempt := range attempts {
		packs, err := c.listPacks(ctx, packsDir+attempt.id.String()+"/")
		if err != nil {
			return err
		}
		ids := slices.Collect(maps.Keys(packs))
		err = inParallel(ctx, parallelRequests, len(ids), func(ctx context.Context, i int) error {
			return c.learnPack(ctx, ids[i], packs[ids[i]][0])
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *creation) learnPack(ctx context.Context, id packID, version objects.Info) error {
	if version.Key != id.key() { // its offsets are not those that references need
		return nil
	}
	blobs, err := c.readTable(ctx, id, version)
	if errors.Is(err, ErrDamaged) || errors.Is(err, objects.ErrNotFound) {
		return nil
	}
	for _, blob := range blobs {
		c.known.add(blob)
	}
	return err
}

// learnTrees makes the blocks of the donors known, and reads at most the given number of nodes.
func (c *creation) learnTrees(ctx context.Context, donors []*Backup, nodes int64) error {
	nodes = min(nodes, maxKnownBlobs/fanout*2)
	for _, b := range donors {
		err := c.walk(ctx, b.tree, func(at content, level int, _ int64) (bool, error) {
			if level == 0 {
				c.known.add(at.ref)
				return false, nil
			}
			nodes--
			return nodes >= 0, nil
		})
		if err != nil && !errors.Is(err, ErrDamaged) {
			return err
		}
	}
	return nil
}
