package recovery

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// A crashed chunk may have members that are down and never return. Those can be better than the
// others in two ways:
//
//   - They may have unflushed writes that the others have lost. That justifies a limited wait.
//   - They may have the only good copy of a block. A trial clearing rules that out (R6trial).
//
// They leave before the source is cleared (R6leave). One of them may be sound, and would otherwise
// stay a member beside a source with other data if the leader failed in between.

const (
	// absenceGrace is the wait for an absent member that can have no additional acknowledged write.
	// It lets servers that start together take part.
	absenceGrace = 10 * time.Second
	// trialInterval is the time between the trials of a chunk that has failed one.
	trialInterval = time.Minute
)

func (r resolution) isTrial() bool { return len(r.absent) > 0 }

// absenceWait decides, during one pass, how long crashed chunks wait for members that are down.
type absenceWait struct {
	sessions     *sessions.Registry
	offlineAfter time.Duration
	urgent       map[uint64]bool // by file
}

func (e *Engine) newAbsenceWait() absenceWait {
	return absenceWait{e.sessions, e.leader.Settings().OfflineAfter, map[uint64]bool{}}
}

func (w absenceWait) grace() time.Duration { return min(absenceGrace, w.offlineAfter) }

// BriefWait reports whether crashed chunks of a file wait for members that are down only for the
// returned time, and not for the offline timeout.
func (e *Engine) BriefWait(v *fsm.View, file uint64) (time.Duration, bool) {
	w := absenceWait{e.sessions, config.Parse(v.Config()).OfflineAfter, map[uint64]bool{}}
	return w.grace(), w.isUrgent(v, file)
}

// over reports whether a chunk has waited long enough. Maintenance does not extend the wait.
// losesWrites says that continuing without the absent members would commit a new loss.
func (w absenceWait) over(v *fsm.View, file uint64, absent []uint32, losesWrites bool, up map[uint32]*sessions.Session) bool {
	grace := w.grace()
	if !slices.ContainsFunc(slices.Collect(maps.Values(up)), func(s *sessions.Session) bool { return s.Age() >= grace }) {
		return false // all may have been down for long, and are starting now
	}
	limit := grace
	if losesWrites && !w.isUrgent(v, file) {
		limit = w.offlineAfter
	}
	return !slices.ContainsFunc(absent, func(server uint32) bool {
		since := w.sessions.DownSince(server)
		return since.IsZero() || w.sessions.MayComeBack(server) || time.Since(since) < limit && !w.sessions.DiskFailed(server)
	})
}

// isUrgent reports whether a file has no cached writes to wait for, or has clones, which must not
// wait for those of their parent.
func (w absenceWait) isUrgent(v *fsm.View, file uint64) bool {
	urgent, known := w.urgent[file]
	if !known {
		isClone := func(id uint64) bool { return id != v.VolumeOf(file) && v.Node(id).GetTrash() == nil }
		n := v.Node(file)
		urgent = n != nil && (v.LostWrites().NoneCached(file, n) || slices.ContainsFunc(v.Dependents(file), isClone))
		w.urgent[file] = urgent
	}
	return urgent
}

// endTrial handles the result of a trial, and returns whether the absent members may leave.
func (e *Engine) endTrial(a *newSource, passed bool) bool {
	switch {
	case passed:
		e.unproven.remove(a.key)
	case !a.last: // an equally fresh member may not have the bad block at all
		a.judged[0].SetHealth(a.key, sessions.Unreadable)
	default:
		e.log.Warn("crashed chunk is waiting for servers that may have the only valid copy of a block", "servers", a.absent,
			"file", a.key.File, "chunk", a.key.Index)
		e.unproven.add(a.key, a.present)
	}
	return passed
}

// unproven has the chunks that have failed a trial. The zero value is empty.
type unproven struct {
	mu    sync.Mutex
	files map[uint64]map[uint32]failedTrial
}

type failedTrial struct {
	at      time.Time
	present int // members that were up
}

func (u *unproven) add(k fsm.ChunkKey, present int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.files == nil {
		u.files = map[uint64]map[uint32]failedTrial{}
	}
	if u.files[k.File] == nil {
		u.files[k.File] = map[uint32]failedTrial{}
	}
	u.files[k.File][k.Index] = failedTrial{time.Now(), present}
}

func (u *unproven) remove(k fsm.ChunkKey) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.files[k.File], k.Index)
}

// postpones reports whether a trial has failed lately with the same members.
func (u *unproven) postpones(k fsm.ChunkKey, up map[uint32]*sessions.Session) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	f := u.files[k.File][k.Index]
	since := time.Since(f.at)
	return since < trialInterval && f.present == len(up) &&
		!slices.ContainsFunc(slices.Collect(maps.Values(up)), func(s *sessions.Session) bool { return s.Age() < since })
}

// expire forgets the chunks whose trials were not repeated, because they are resolved or deleted.
func (u *unproven) expire() {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.files, func(_ uint64, chunks map[uint32]failedTrial) bool {
		maps.DeleteFunc(chunks, func(_ uint32, f failedTrial) bool { return time.Since(f.at) > 2*trialInterval })
		return len(chunks) == 0
	})
}

// Unproven reports whether a crashed chunk of a file waits without a limit, because a member that
// is down may have the only good copy of a block.
func (e *Engine) Unproven(file uint64) bool {
	e.unproven.mu.Lock()
	defer e.unproven.mu.Unlock()
	return len(e.unproven.files[file]) > 0
}

// ContinueWithoutAbsent drops the members that are down from the crashed chunks that a volume
// reads, or any below a directory, without a wait or a trial. It returns the number of chunks.
func (e *Engine) ContinueWithoutAbsent(ctx context.Context, path string) (chunks uint64, _ error) {
	for !e.leader.Verifying() {
		var drops changes
		err := e.leader.View(func(v *fsm.View) error {
			top, err := v.Lookup(path)
			if err == nil {
				e.findAbsent(v, top, &drops)
			}
			return err
		})
		if err != nil || drops.count == 0 {
			return chunks, err
		}
		if err := e.commitDrops(ctx, &drops); err != nil {
			return chunks, err
		}
		chunks += uint64(drops.count)
	}
	return chunks, nil
}

func (e *Engine) findAbsent(v *fsm.View, top *fsm.File, drops *changes) {
	seen, read := map[fsm.ChunkKey]bool{}, map[uint64]bool{}
	isRead := func(file uint64) bool {
		if _, known := read[file]; !known {
			read[file] = slices.ContainsFunc(v.Dependents(file), func(volume uint64) bool { return isWithin(v, volume, top) })
		}
		return read[file]
	}
	for _, s := range e.sessions.Up() {
		for _, k := range s.Unsound(math.MaxInt) {
			var c fsm.Chunk
			if seen[k] || drops.count >= maxEntry || !v.Chunk(k, &c) || !isRead(k.File) {
				continue
			}
			seen[k] = true
			all, _ := e.conditions(v, k, &c)
			if r := resolveChunk(all, 0, e.leader.LeftOut()); r.isTrial() && !slices.ContainsFunc(r.absent, e.sessions.MayComeBack) {
				drops.add(k, &fsmpb.Change{Version: c.Version, Drop: r.absent})
			}
		}
	}
}

// isWithin reports whether a volume is top, or lies below it.
func isWithin(v *fsm.View, volume uint64, top *fsm.File) bool {
	return volume == top.ID || top.ID == fsm.Root || top.Node.Directory && strings.HasPrefix(v.Path(volume), top.Path+"/")
}
