package repo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/backup/objects"
)

// DefaultGrace is how long the data of a deleted backup is kept for restores that are running.
const DefaultGrace = 24 * time.Hour

// maxUnusedShare is the share of a pack that may be garbage before the pack is rewritten.
const maxUnusedShare = 0.25

// PruneOptions are the options of Prune.
type PruneOptions struct {
	Grace  time.Duration // see DefaultGrace; backups that are running are safe with any value
	DryRun bool          // only compute the result
}

// PruneResult is the result of Prune.
type PruneResult struct {
	DeletedPacks, RewrittenPacks int
	Freed                        int64 // bytes
	Waiting                      int   // deleted or abandoned backups within their grace period
	Locked                       int   // objects that the store refused to delete
	Damaged                      int   // backups that reference a missing or truncated pack
}

// pruner is one run of Prune.
type pruner struct {
	*reader
	options   PruneOptions
	packs     packVersions
	manifests map[name]*Backup
	usage     *usage
	uploads   map[ID]bool // backups whose packs are all pinned

	mu      sync.Mutex
	result  PruneResult
	ignored map[string]bool // pins that a dry run would have removed
}

// Prune frees the space that no backup needs. Backups, restores and checks can run meanwhile. It
// deletes no data unless it has read every manifest and tree.
func (r *Repository) Prune(ctx context.Context, o PruneOptions) (PruneResult, error) {
	p := &pruner{reader: r.newReader(), options: o, manifests: map[name]*Backup{}, usage: newUsage(),
		uploads: map[ID]bool{}, ignored: map[string]bool{}}
	err := p.run(ctx)
	return p.result, err
}

func (p *pruner) run(ctx context.Context) error {
	// Packs and marks are listed before the roots, so the pin of their backup already exists.
	marked, err := p.damagedPacks(ctx)
	if err != nil {
		return err
	}
	if p.packs, err = p.listPacks(ctx, packsDir); err != nil {
		return err
	}
	found, err := p.findRoots(ctx)
	if err != nil {
		return err
	}
	if err := p.mark(ctx, found); err != nil {
		return err
	}
	if err := p.sweep(ctx, marked); err != nil || p.options.DryRun {
		return err
	}
	if err := p.fillReserve(ctx); !errors.Is(err, objects.ErrFull) {
		return err
	}
	return nil
}

// mark finds the live blobs. A pin may name a tree that has already been pruned, but a backup must
// be readable: otherwise its remaining data could not be recognized.
func (p *pruner) mark(ctx context.Context, found roots) error {
	for _, b := range found.backups {
		if b.Err != nil {
			return p.refuse(ctx, b, b.Err)
		}
	}
	err := p.usage.addTrees(ctx, p.reader, treesOf(found.backups), func(i int, _ ref, err error) error {
		return p.refuse(ctx, found.backups[i], err)
	})
	if err != nil {
		return err
	}
	if err := p.findDamage(ctx, found.backups); err != nil {
		return err
	}
	var trees []ref
	for _, pinned := range found.pins {
		trees = append(trees, pinned.Trees...)
		for _, id := range pinned.Uploads {
			p.uploads[id] = true
		}
	}
	return p.usage.addTrees(ctx, p.reader, trees, func(int, ref, error) error { return nil })
}

// findDamage reports and marks the packs that the backups need and the store has lost.
func (p *pruner) findDamage(ctx context.Context, backups []*Backup) error {
	c := p.newChecker(p.usage)
	err := c.checkPacks(ctx, p.usage.ids(), p.packs, packSet{}.has)
	if err == nil {
		err = c.attribute(ctx, backups)
	}
	if p.result.Damaged = len(c.result.Damaged); err == nil && !p.options.DryRun {
		c.record(ctx)
	}
	return err
}

func (p *pruner) refuse(ctx context.Context, b *Backup, err error) error {
	if errors.Is(p.explainMissing(ctx, b, err), ErrNoBackup) {
		return fmt.Errorf("%w and has removed backup %v; try again", ErrBusy, b.ID)
	}
	if !p.options.DryRun {
		_ = p.markCause(ctx, err) // the next backup also finds a damaged tree by itself
	}
	return fmt.Errorf("no pack was removed, because backup %v is unreadable: %w; run backup check, and delete the damaged backups", b.ID, err)
}

func (p *pruner) isLive(id packID) bool {
	_, used := p.usage.packs[id]
	return used || p.uploads[id.upload]
}

// sweep deletes unused packs first, which frees the space that rewriting the others needs.
func (p *pruner) sweep(ctx context.Context, marked packSet) error {
	ids := slices.Collect(maps.Keys(p.packs))
	err := inParallel(ctx, parallelRequests, len(ids), func(ctx context.Context, i int) error {
		if p.isLive(ids[i]) {
			return nil
		}
		removed, err := p.removeVersions(ctx, p.packs[ids[i]])
		if removed {
			p.count(func(result *PruneResult) { result.DeletedPacks++ })
		}
		return err
	})
	if err != nil {
		return err
	}
	for id := range marked {
		if !p.isLive(id) {
			if _, err := p.remove(ctx, id.damageKey()); err != nil {
				return err
			}
		}
	}
	return inParallel(ctx, packsInFlight, len(ids), func(ctx context.Context, i int) error {
		if !p.isLive(ids[i]) || p.uploads[ids[i].upload] || marked[ids[i]] {
			return nil
		}
		return p.compact(ctx, ids[i])
	})
}

// compact leaves one version of a pack that contains little garbage.
func (p *pruner) compact(ctx context.Context, id packID) error {
	versions, used := p.packs[id], p.usage.packs[id]
	// While the store refuses deletions, a rewrite would only add to the space in use.
	rewrite := float64(versions[0].Size-used.size()) > maxUnusedShare*float64(versions[0].Size) && !p.sawLock()
	if !rewrite && len(versions) == 1 {
		return nil
	}
	obsolete := versions[1:]
	if rewrite {
		obsolete = versions
	}
	if !p.options.DryRun {
		switch err := p.verifyOrRewrite(ctx, id, versions[0].Key, rewrite); {
		case errors.Is(err, ErrDamaged):
			return p.markDamaged(ctx, id)
		case errors.Is(err, objects.ErrNotFound), errors.Is(err, objects.ErrFull): // a later prune continues
			return nil
		case err != nil:
			return err
		}
	}
	if rewrite {
		p.count(func(result *PruneResult) {
			result.RewrittenPacks, result.Freed = result.RewrittenPacks+1, result.Freed-used.size()
		})
	}
	_, err := p.removeVersions(ctx, obsolete)
	return err
}

// verifyOrRewrite makes sure that a version has every live blob intact, and optionally writes a new
// version with just those blobs.
func (p *pruner) verifyOrRewrite(ctx context.Context, id packID, key string, rewrite bool) error {
	old, err := p.loadPack(ctx, id, key)
	if err != nil {
		return err
	}
	live := p.usage.packs[id]
	smaller := packBuilder{id: id, data: make([]byte, 0, live.size())}
	for _, blob := range old.blobs {
		if !live.blobs.has(blob.index) {
			continue
		}
		if !old.intact.has(blob.index) {
			return errAltered(id)
		}
		smaller.add(blob.digest, blob.index, old.sealed(blob))
	}
	if !rewrite {
		return nil
	}
	return p.store.Put(ctx, fmt.Sprintf("%s-%v", id.key(), newID()), smaller.finish(p.keys))
}

// removeVersions reports whether all versions were removed.
func (p *pruner) removeVersions(ctx context.Context, versions []objects.Info) (bool, error) {
	all := true
	for _, v := range versions {
		removed, err := p.remove(ctx, v.Key)
		if err != nil {
			return false, err
		}
		if all = all && removed; removed {
			p.count(func(result *PruneResult) { result.Freed += v.Size })
		}
	}
	return all, nil
}

func (p *pruner) remove(ctx context.Context, key string) (removed bool, err error) {
	if p.options.DryRun {
		return true, nil
	}
	return p.tolerateLock(p.store.Delete(ctx, key))
}

// tolerateLock counts a refused deletion instead of failing. Object lock releases the object later.
func (p *pruner) tolerateLock(err error) (removed bool, _ error) {
	if errors.Is(err, objects.ErrDenied) {
		p.count(func(result *PruneResult) { result.Locked++ })
		return false, nil
	}
	return err == nil, err
}

func (p *pruner) sawLock() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.result.Locked > 0
}

func (p *pruner) count(update func(*PruneResult)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	update(&p.result)
}
