package repo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pstorage/backup/objects"
	"pstorage/internal/english"
)

const (
	// abandonAfter is how long a backup may upload nothing before a prune discards it.
	abandonAfter = 24 * time.Hour
	// abandonedGrace is the shortest grace period of a discarded backup. It exceeds commitTimeout.
	abandonedGrace = time.Hour
	// lockLifetime is the age at which the lock of a killed prune is ignored. A prune holds its
	// lock for at most lockTimeout.
	lockLifetime = 15 * time.Minute
	lockTimeout  = 10 * time.Minute
)

// roots is everything that keeps data alive.
type roots struct {
	backups []*Backup
	pins    []pin
}

// findRoots removes the expired pins and returns the remaining roots. Only this step excludes other
// prunes, because a listing could miss a backup whose pin is removed meanwhile.
func (p *pruner) findRoots(ctx context.Context) (found roots, err error) {
	if _, err := p.loadBackups(ctx); err != nil { // keeps most reads out of the locked step
		return found, err
	}
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	now, unlock, err := p.lock(ctx)
	if err != nil {
		return found, err
	}
	defer unlock()
	if err := p.expirePins(ctx, now); err != nil {
		return found, err
	}
	// Only manifests disappear now, and each is in the trash by then. So the trash comes last.
	if found.backups, err = p.loadBackups(ctx); err != nil {
		return found, err
	}
	for _, dir := range []string{runningDir, trashDir} {
		pins, err := p.loadPins(ctx, dir)
		if err != nil {
			return found, err
		}
		found.pins = append(found.pins, pins...)
	}
	return found, nil
}

// lock excludes other prunes, and returns the time by the store's clock. If two prunes start
// together, at least one sees the other. A dry run writes nothing, so it uses the local clock.
func (p *pruner) lock(ctx context.Context) (now time.Time, unlock func(), err error) {
	if p.options.DryRun {
		return time.Now(), func() {}, nil
	}
	key := locksDir + newID().String()
	if err := p.store.Delete(ctx, key); err != nil { // append-only credentials would leave the lock behind
		return now, nil, err
	}
	unlock = func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		_ = p.store.Delete(ctx, key) // otherwise it expires
	}
	if err = p.putUrgent(ctx, key, []byte("prune\n")); err == nil {
		now, err = p.checkLocks(ctx, key)
	}
	if err != nil {
		unlock()
	}
	return now, unlock, err
}

func (p *pruner) checkLocks(ctx context.Context, own string) (now time.Time, _ error) {
	var others []objects.Info
	for info, err := range p.store.List(ctx, locksDir) {
		if err != nil {
			return now, err
		}
		if info.Key == own {
			now = info.Modified
		} else {
			others = append(others, info)
		}
	}
	if now.IsZero() {
		return now, fmt.Errorf("%v does not list a new object, so pruning is not safe; check the server", p.store)
	}
	for _, other := range others {
		if age := now.Sub(other.Modified); age.Abs() < lockLifetime {
			minutes := int((lockLifetime-age)/time.Minute) + 1
			return now, fmt.Errorf("%w; if it was killed, its lock expires within %s", ErrBusy, english.Count(minutes, "minute"))
		}
		_ = p.store.Delete(ctx, other.Key) // it is ignored anyway
	}
	return now, nil
}

// loadBackups lists the backups, and reads the manifests that it has not read before.
func (p *pruner) loadBackups(ctx context.Context) (all []*Backup, _ error) {
	listed, err := p.listRoots(ctx, backupsDir)
	if err != nil {
		return nil, err
	}
	var unread []root
	for _, r := range listed {
		if b := p.manifests[r.name]; b != nil {
			all = append(all, b)
		} else {
			unread = append(unread, r)
		}
	}
	loaded, err := p.loadAll(ctx, unread)
	for _, b := range loaded {
		b.Metadata = nil
		p.manifests[b.name()] = b
	}
	return append(all, loaded...), err
}

// expirePins removes the pins of finished and abandoned backups, and then the expired trash.
func (p *pruner) expirePins(ctx context.Context, now time.Time) error {
	listed := map[string][]root{}
	finished := map[name]bool{}
	for _, dir := range []string{runningDir, backupsDir, trashDir} {
		all, err := p.listRoots(ctx, dir)
		if err != nil {
			return err
		}
		listed[dir] = all
		for _, r := range all {
			finished[r.name] = finished[r.name] || dir == backupsDir || r.reason == reasonDeleted
		}
	}
	lastUpload := p.lastUploads()
	err := inParallel(ctx, parallelRequests, len(listed[runningDir]), func(ctx context.Context, i int) error {
		switch r := listed[runningDir][i]; {
		case finished[r.name]:
			return p.expire(ctx, r)
		case min(now.Sub(r.modified), now.Sub(lastUpload[r.id])) >= abandonAfter:
			return p.abandon(ctx, r)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return inParallel(ctx, parallelRequests, len(listed[trashDir]), func(ctx context.Context, i int) error {
		r, grace := listed[trashDir][i], p.options.Grace
		if r.reason != reasonDeleted {
			grace = max(grace, abandonedGrace)
		}
		if grace <= 0 || now.Sub(r.modified) >= grace {
			return p.expire(ctx, r)
		}
		p.count(func(result *PruneResult) { result.Waiting++ })
		return nil
	})
}

func (p *pruner) lastUploads() map[ID]time.Time {
	last := map[ID]time.Time{}
	for id, versions := range p.packs {
		if modified := versions[0].Modified; modified.After(last[id.upload]) {
			last[id.upload] = modified
		}
	}
	return last
}

func (p *pruner) expire(ctx context.Context, r root) error {
	if p.options.DryRun {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.ignored[r.key] = true
	}
	_, err := p.remove(ctx, r.key)
	return err
}

// abandon moves the pin of a stalled backup to the trash. The backup may be about to commit, so its
// data stays for a grace period.
func (p *pruner) abandon(ctx context.Context, r root) error {
	if p.count(func(result *PruneResult) { result.Waiting++ }); p.options.DryRun {
		return nil
	}
	pinned, err := p.loadPin(ctx, r)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return err
	}
	_, err = p.tolerateLock(p.moveToTrash(ctx, r.key, r.name, reasonAbandoned, pinned))
	return err
}

// loadPin reads a pin. That of a running backup includes the backup's own packs.
func (p *pruner) loadPin(ctx context.Context, r root) (pinned pin, err error) {
	if err = p.getJSON(ctx, r.key, &pinned); r.reason == "" {
		pinned.Uploads = append(pinned.Uploads, r.id)
	}
	return pinned, err
}

func (p *pruner) loadPins(ctx context.Context, dir string) ([]pin, error) {
	listed, err := p.listRoots(ctx, dir)
	if err != nil {
		return nil, err
	}
	pins := make([]pin, len(listed))
	return pins, inParallel(ctx, parallelRequests, len(listed), func(ctx context.Context, i int) (err error) {
		if !p.ignored[listed[i].key] {
			pins[i], err = p.loadPin(ctx, listed[i])
		}
		if p.options.DryRun && errors.Is(err, objects.ErrNotFound) { // a prune has removed it
			return nil
		}
		if errors.Is(err, ErrDamaged) {
			return fmt.Errorf("%w; pruning is not safe until that object expires", err)
		}
		return err
	})
}
