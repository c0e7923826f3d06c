package repo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"

	"pstorage/backup/objects"
)

// packsInFlight is how many whole packs a check or a prune holds in memory.
const packsInFlight = 4

// CheckOptions are the options of Check.
type CheckOptions struct {
	// Sample is the share of the packs whose data is verified, from 0 to 1. Manifests, trees and
	// the presence of the packs are always verified.
	Sample float64
	// Pass, if not nil, selects the packs instead of Sample.
	Pass *Pass
	// Progress receives the number of packs that are done, and their total. It may be nil.
	Progress func(done, total int64)
}

// CheckResult is the result of Check.
type CheckResult struct {
	Backups, Packs, PacksRead int
	BytesRead                 int64
	Problems                  []string
	Damaged                   []*Backup // the backups that reference damaged data
	Recorded                  bool      // later backups will upload the damaged blocks again
	Intact                    []*Backup // the others
	Done                      float64   // how far the Pass has come
	Marked                    int       // packs that had been found damaged before
}

// checker is one run of Check.
type checker struct {
	*reader
	usage  *usage
	onPack func() // called under mu after each pack of checkPacks; may be nil

	mu     sync.Mutex
	result CheckResult
	damage map[packID]*packDamage
}

func (r *reader) newChecker(u *usage) *checker {
	return &checker{reader: r, usage: u, damage: map[packID]*packDamage{}}
}

// packDamage describes what is wrong with a pack.
type packDamage struct {
	lost    bitSet
	err     error
	certain bool // otherwise a concurrent prune may have removed the blobs with their backup
}

// Check verifies the repository. Damage is a result, not an error. If the credentials allow it,
// Check marks the damaged packs, and restores missing auxiliary objects.
func (r *Repository) Check(ctx context.Context, o CheckOptions) (CheckResult, error) {
	c := r.newReader().newChecker(newUsage())
	if err := c.checkLayout(ctx); err != nil {
		return CheckResult{}, err
	}
	all, err := r.All(ctx)
	if err != nil {
		return CheckResult{}, err
	}
	if err := c.inspect(ctx, all, o); err != nil {
		return CheckResult{}, err
	}
	c.result.Backups, c.result.Packs = len(all), len(c.usage.packs)
	c.record(ctx)
	return c.result, nil
}

// Affected returns those of the backups that reference missing data, or data that was found damaged
// before. It verifies no other data, and writes nothing.
func (r *Repository) Affected(ctx context.Context, all []*Backup) ([]*Backup, error) {
	c := r.newReader().newChecker(newUsage())
	err := c.inspect(ctx, all, CheckOptions{})
	return c.result.Damaged, err
}

// inspect sorts backups into intact and damaged ones.
func (c *checker) inspect(ctx context.Context, all []*Backup, o CheckOptions) error {
	err := c.usage.addTrees(ctx, c.reader, treesOf(all), func(_ int, at ref, err error) error {
		var lost bitSet
		lost.add(at.index)
		c.report(at.pack, packDamage{lost: lost, err: err})
		return nil
	})
	if err == nil {
		err = c.checkData(ctx, o)
	}
	if err == nil {
		err = c.attribute(ctx, all)
	}
	return err
}

func treesOf(backups []*Backup) (trees []ref) {
	for _, b := range backups {
		trees = append(trees, b.tree)
	}
	return trees
}

// checkLayout verifies the objects that Init has written. It recreates them only if one remains.
// Otherwise it would turn an empty mount point into a repository that later backups accept.
func (c *checker) checkLayout(ctx context.Context) error {
	var configs, dirs []string // what is missing
	for _, key := range []string{configKey, configCopyKey} {
		switch stored, err := readConfig(ctx, c.store, key); {
		case errors.Is(err, ErrNoRepository):
			configs = append(configs, key)
		case errors.Is(err, ErrDamaged), err == nil && stored != c.config:
			c.result.Problems = append(c.result.Problems, key+" was altered; delete it, and run the check again to recreate it")
		case err != nil:
			return err
		}
	}
	for _, dir := range rootDirs {
		if found, err := c.exists(ctx, dir+endName); err != nil {
			return err
		} else if !found {
			dirs = append(dirs, dir)
		}
	}
	if len(configs) == 2 && len(dirs) == len(rootDirs) {
		return fmt.Errorf("%v: %w", c.store, ErrNoRepository)
	}
	for _, key := range configs {
		c.reportMissing(key, c.putOnce(ctx, key, c.config.encode()))
	}
	for _, dir := range dirs {
		c.reportMissing(dir+endName, c.putEnd(ctx, dir))
	}
	return nil
}

func (c *checker) reportMissing(key string, repair error) {
	problem := key + " was missing and has been recreated; make sure that no backup is missing too"
	if repair != nil {
		problem = fmt.Sprintf("%s is missing and cannot be recreated: %v", key, repair)
	}
	c.result.Problems = append(c.result.Problems, problem)
}

func (c *checker) report(id packID, d packDamage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if earlier := c.damage[id]; earlier != nil {
		d.lost, d.certain = d.lost.union(earlier.lost), d.certain || earlier.certain
	}
	c.damage[id] = &d
}

// checkData verifies the presence of all packs, and the data of the selected and the marked ones.
func (c *checker) checkData(ctx context.Context, o CheckOptions) error {
	marked, err := c.damagedPacks(ctx)
	if err != nil {
		return err
	}
	listed, err := c.listPacks(ctx, packsDir)
	if err != nil {
		return err
	}
	ids := c.usage.ids()
	c.result.Marked = len(marked)
	var done int64
	if o.Progress != nil {
		c.onPack = func() { done++; o.Progress(done, int64(len(ids))) }
	}
	if o.Pass != nil {
		return c.continuePass(ctx, *o.Pass, listed, marked)
	}
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	for _, id := range ids[:min(int(math.Ceil(max(o.Sample, 0)*float64(len(ids)))), len(ids))] {
		marked[id] = true
	}
	return c.checkPacks(ctx, ids, listed, marked.has)
}

// checkPacks verifies the data of the packs that read selects, and the presence of the others.
func (c *checker) checkPacks(ctx context.Context, ids []packID, listed packVersions, read func(packID) bool) error {
	return inParallel(ctx, packsInFlight, len(ids), func(ctx context.Context, i int) (err error) {
		if id := ids[i]; read(id) {
			err = c.checkPack(ctx, id, listed[id])
		} else if !c.plausible(id, listed[id]) {
			err = c.checkSuspect(ctx, id)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.onPack != nil {
			c.onPack()
		}
		return err
	})
}

// checkSuspect verifies a pack that a listing has missed, or has shown as too small. The pack may
// be newer than that listing, or a prune may have been rewriting it.
func (c *checker) checkSuspect(ctx context.Context, id packID) error {
	listed, err := c.listPacks(ctx, id.key())
	if err != nil || c.plausible(id, listed[id]) {
		return err
	}
	return c.checkPack(ctx, id, listed[id])
}

// plausible reports whether a pack exists, and each version is large enough for the used blobs.
func (c *checker) plausible(id packID, versions []objects.Info) bool {
	used := c.usage.packs[id]
	return len(versions) > 0 && !slices.ContainsFunc(versions, func(v objects.Info) bool {
		return v.Size < used.size() || v.Key == id.key() && v.Size < used.end+trailerSize(used.blobs.count())
	})
}

// checkPack verifies every version of a pack, and follows a concurrent rewrite.
func (c *checker) checkPack(ctx context.Context, id packID, versions []objects.Info) error {
	for range locateAttempts {
		found := false
		for _, v := range versions {
			err := c.checkVersion(ctx, id, v.Key)
			if err != nil && !errors.Is(err, objects.ErrNotFound) {
				return err
			}
			found = found || err == nil
		}
		if found {
			return nil
		}
		listed, err := c.listPacks(ctx, id.key())
		if err != nil {
			return err
		}
		versions = listed[id]
	}
	c.report(id, packDamage{lost: c.usage.packs[id].blobs, err: errMissing(id)})
	return nil
}

func (c *checker) checkVersion(ctx context.Context, id packID, key string) error {
	p, err := c.loadPack(ctx, id, key)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return err
	}
	if lost := c.usage.packs[id].blobs.without(p.intact); err != nil || p.intact.count() < len(p.blobs) {
		c.report(id, packDamage{lost: lost, err: errAltered(id), certain: true})
	} else if lost.count() > 0 {
		c.report(id, packDamage{lost: lost, err: errLacksBlob(id)})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.result.PacksRead++
	c.result.BytesRead += int64(len(p.data))
	return nil
}

// attribute finds the backups that reference lost blobs and still exist.
func (c *checker) attribute(ctx context.Context, all []*Backup) error {
	below := map[ref]packSet{}
	for _, b := range all {
		affected, err := c.damageBelow(ctx, content{ref: b.tree}, treeLevels, below)
		if err != nil {
			return err
		}
		if len(affected) == 0 && b.Err == nil {
			c.result.Intact = append(c.result.Intact, b)
			continue
		}
		if found, err := c.exists(ctx, b.key()); err != nil {
			return err
		} else if !found {
			continue
		}
		if c.result.Damaged = append(c.result.Damaged, b); b.Err != nil {
			c.result.Problems = append(c.result.Problems, b.Err.Error())
		}
		for id := range affected {
			c.damage[id].certain = true
		}
	}
	return nil
}

// damageBelow returns the packs whose lost blobs a subtree references. below caches the results.
func (c *checker) damageBelow(ctx context.Context, at content, level int, below map[ref]packSet) (packSet, error) {
	if lost := c.lostPacks(at); len(lost) > 0 || level == 0 || len(c.damage) == 0 {
		return lost, nil
	}
	if affected, cached := below[at.ref]; cached {
		return affected, nil
	}
	n, err := c.node(ctx, at.ref)
	if errors.Is(err, ErrDamaged) { // since the first walk
		c.report(at.pack, packDamage{err: err})
		return packSet{at.pack: true}, nil
	}
	affected := packSet{}
	for i := 0; i < len(n) && err == nil; i++ {
		var more packSet
		more, err = c.damageBelow(ctx, n[i].content, level-1, below)
		maps.Copy(affected, more)
	}
	below[at.ref] = affected
	return affected, err
}

// lostPacks returns the packs that have lost a blob of a node or block.
func (c *checker) lostPacks(at content) packSet {
	lost := packSet{}
	for _, blob := range at.blobs() {
		if d := c.damage[blob.pack]; d != nil && d.lost.has(blob.index) {
			lost[blob.pack] = true
		}
	}
	return lost
}

// record lists and marks the damaged packs. Read-only credentials cannot mark them.
func (c *checker) record(ctx context.Context) {
	c.result.Recorded = true
	for id, d := range c.damage {
		if d.certain {
			c.result.Problems = append(c.result.Problems, d.err.Error())
			c.result.Recorded = c.result.Recorded && c.markDamaged(ctx, id) == nil
		}
	}
	slices.Sort(c.result.Problems)
}
