package repo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pstorage/backup/objects"
)

// renewalsPerPeriod is how often locks are renewed within the bucket's retention period.
const renewalsPerPeriod = 3

// Renewal is the result of RenewLocks.
type Renewal struct {
	Objects int
	Until   time.Time // before which none of them can be destroyed
	Next    time.Time // when to renew again
}

// RenewLocks extends the object locks of everything that the backups need. A bucket locks an object
// only for a period after its upload, but new backups keep referencing old packs. The locks last a
// full period beyond Next. It fails with objects.ErrNoLock if nothing shows that the store locks
// objects.
func (r *Repository) RenewLocks(ctx context.Context) (Renewal, error) {
	locker, err := objects.LockerOf(ctx, r.store)
	if errors.Is(err, objects.ErrNoLock) && objects.IsLocked(ctx, r.store, configKey) {
		return Renewal{}, fmt.Errorf("the repository has object locks that cannot be renewed: %v", err)
	} else if err != nil {
		return Renewal{}, err
	}
	// A wrong clock cannot lock objects for years, because the server would refuse the signatures.
	result := Renewal{Next: time.Now().Add(locker.Period() / renewalsPerPeriod).Truncate(time.Second).UTC()}
	result.Until = result.Next.Add(locker.Period())
	keys, err := r.neededObjects(ctx)
	if err != nil {
		return Renewal{}, err
	}
	extended := make([]bool, len(keys))
	err = inParallel(ctx, parallelRequests, len(keys), func(ctx context.Context, i int) error {
		err := locker.Extend(ctx, keys[i], result.Until)
		if extended[i] = err == nil; errors.Is(err, objects.ErrNotFound) { // pruned meanwhile, or for a check to report
			return nil
		}
		return err
	})
	if err != nil {
		return Renewal{}, fmt.Errorf("cannot renew the object locks: %w", err)
	}
	result.Objects = len(selected(keys, extended))
	return result, nil
}

// neededObjects returns the keys of the objects that restoring all backups needs.
func (r *Repository) neededObjects(ctx context.Context) ([]string, error) {
	all, err := r.All(ctx)
	if err != nil {
		return nil, err
	}
	used := newUsage()
	// One damaged tree must not leave the other backups unprotected.
	err = used.addTrees(ctx, r.newReader(), treesOf(all), func(int, ref, error) error { return nil })
	if err != nil {
		return nil, err
	}
	listed, err := r.listPacks(ctx, packsDir)
	keys := []string{configKey, configCopyKey}
	for _, dir := range rootDirs {
		keys = append(keys, dir+endName)
	}
	for _, b := range all {
		keys = append(keys, b.key())
	}
	for id := range used.packs {
		for _, version := range listed[id] {
			keys = append(keys, version.Key)
		}
	}
	return keys, err
}
