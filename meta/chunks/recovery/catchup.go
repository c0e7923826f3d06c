package recovery

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

// An unverified member has every flushed write. If its chunk has too few other copies, it therefore
// stays a member, and catches up with a sound one in place (R6keep):
//
//  1. One entry raises the version, so that no earlier acknowledgment of the member counts
//     (R6renew). The holder cannot use the chunk until every member is sound.
//  2. The member copies the blocks that differ, and becomes sound (R6compare).
//
// If the sound member fails meanwhile, the other can still become the source. A member that fails
// to catch up is dropped like any other that is not sound.

const (
	// safeCopies is how many sound replicas survive one more failure.
	safeCopies = 2
	// catchUpAttempts is how often a member tries to reach a source that is up.
	catchUpAttempts = 3
)

// enoughCopies returns the number of sound replicas with which a chunk can be written, and survives
// one more failure.
func enoughCopies(p fsm.Policy) int { return max(safeCopies, int(p.Min)) }

// mayCatchUp reports whether an unverified replica has every flushed write, as far as is known.
func (c condition) mayCatchUp() bool {
	return c.up && !c.gone && c.unverified() && c.damage() == intact && c.freshness() != outdated
}

// followers returns the members that catch up instead of being dropped, beside so many sound ones.
func (e *Engine) followers(v *fsm.View, file uint64, all []condition, sound int) []uint32 {
	if sound == 0 || v.Level() < fsm.RenewLevel || e.leader.LeftOut().Has(rules.R6keep) {
		return nil
	}
	if f, err := v.File(file); err != nil || sound >= enoughCopies(f.Policy) {
		return nil
	}
	return serversOf(all, condition.mayCatchUp)
}

// catchUp is the recovery of a chunk whose unverified members catch up.
type catchUp struct {
	key       fsm.ChunkKey
	version   uint64
	syncing   []uint32 // their rebuild ends with the version
	source    *sessions.Session
	followers []*follower
	lossNoted bool // the loss of the chunk's unflushed writes is committed

	missing atomic.Int32  // further sound replicas that the chunk needs
	running atomic.Int32  // followers that have not finished
	waited  time.Duration // by clients, although the chunk has enough copies
}

// follower is a member that catches up.
type follower struct {
	*sessions.Session
	chunk       *catchUp
	stop        context.CancelCauseFunc
	began       atomic.Pointer[time.Time] // nil while it waits for its turn
	blocksFlush atomic.Bool               // it has lost power, and no loss is committed (R9early)
	lostPower   bool
}

func newCatchUp(v *fsm.View, k fsm.ChunkKey, c *fsm.Chunk, sound, followers []uint32, up map[uint32]*sessions.Session) *catchUp {
	u := &catchUp{key: k, version: c.Version, syncing: slices.Clone(c.Syncing), source: up[sound[int(k.Index)%len(sound)]]}
	for _, server := range followers {
		s := up[server]
		u.followers = append(u.followers, &follower{Session: s, chunk: u, lostPower: s.Crash(k).Cause == sessions.MachineDied})
	}
	u.missing.Store(int32(enoughCopies(v.Policy(k.File, v.Node(k.File))) - len(sound)))
	u.running.Store(int32(len(followers)))
	return u
}

// catchUpAll carries out a batch of catch-ups.
func (e *Engine) catchUpAll(ctx context.Context, all []*catchUp) {
	batch := e.renew(ctx, all)
	var followers []*follower
	var running sync.WaitGroup
	for _, u := range batch {
		for _, f := range u.followers {
			followers = append(followers, f)
			one, stop := context.WithCancelCause(ctx)
			f.stop = stop
			running.Go(func() {
				defer stop(nil)
				e.catchUpOne(one, f)
			})
		}
	}
	e.askToAllowFlushes(ctx, followers)
	done := make(chan struct{})
	e.work.Go(func() { e.limitCatchUps(done, batch) })
	running.Wait()
	close(done)
	e.Kick()
}

// renew raises the versions, and returns the chunks whose members have got theirs.
func (e *Engine) renew(ctx context.Context, all []*catchUp) (renewed []*catchUp) {
	var renewals changes
	byKey := map[fsm.ChunkKey]*catchUp{}
	for _, u := range all {
		renewals.add(u.key, &fsmpb.Change{Version: u.version, Drop: u.syncing, Renew: true})
		byKey[u.key] = u
	}
	outcomes, err := e.leader.Alter(ctx, renewals.order)
	if err != nil {
		e.log.Warn("recovery", "step", "renew versions", "error", err)
	}
	for _, o := range outcomes {
		if u := byKey[o.Key]; o.Err == nil {
			delete(byKey, o.Key)
			u.version = o.Chunk.Version
			renewed = append(renewed, u)
		}
	}
	e.keepNotedLosses(outcomes)
	e.Interrupt(outcomes)
	for k := range byKey {
		e.endCatchUp(k)
	}
	ctx, cancel := context.WithTimeout(ctx, stepWait)
	defer cancel()
	e.sessions.Publish(outcomes).Wait(ctx) // a member that lacks the version refuses the catch-up
	return renewed
}

// keepNotedLosses follows changes that leave an unverified member. No write is acknowledged while a
// chunk has one, so a committed loss still covers everything.
func (e *Engine) keepNotedLosses(outcomes []fsm.Outcome) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, o := range outcomes {
		if o.Err == nil && e.waits[o.Key] == o.Before.Version {
			e.waits[o.Key] = o.Chunk.Version
		}
	}
}

// endCatchUp lets recovery decide about a chunk again.
func (e *Engine) endCatchUp(k fsm.ChunkKey) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.clearing, k)
}

// catchUpOne lets one member catch up, and releases the chunk after the last one.
func (e *Engine) catchUpOne(ctx context.Context, f *follower) {
	u := f.chunk
	release, awaited, err := e.takeSlot(ctx, u.key, slot{kind: clearSlot, server: f.ID, urgent: true}, clearStreams)
	if err == nil {
		f.began.Store(new(time.Now()))
		err = e.tryCatchUp(ctx, f)
		release()
	}
	switch {
	case err == nil:
		f.Cleared(u.key)
		u.missing.Add(-1)
	case e.isAtFault(ctx, f, err):
		e.log.Warn("unverified replica cannot catch up, and will be rebuilt", "server", f.ID, "source", u.source.ID,
			"file", u.key.File, "chunk", u.key.Index, "error", errors.Join(err, context.Cause(ctx)))
		f.Refused(u.key)
	}
	if u.running.Add(-1) == 0 {
		e.endCatchUp(u.key)
		if awaited || err != nil {
			e.Kick()
		}
	}
}

// tryCatchUp repeats the order while the source is up, but cannot be read.
func (e *Engine) tryCatchUp(ctx context.Context, f *follower) (err error) {
	for attempt := 1; ; attempt++ {
		err = e.orderCatchUp(ctx, f)
		_, unreadable := errors.AsType[sourceError](err)
		if !unreadable || attempt == catchUpAttempts || !e.stillApplies(f.chunk) || retry.Sleep(ctx, tick) != nil {
			return err
		}
	}
}

// stillApplies reports whether the chunk has the version and the sound source of its catch-up.
func (e *Engine) stillApplies(u *catchUp) bool {
	version, member := e.inSync(u.key, u.source.ID)
	sound := e.sessions.Get(u.source.ID) == u.source && u.source.Health(u.key) == sessions.Sound
	return member && version == u.version && sound
}

// isAtFault reports whether a failed catch-up would fail again. A source that has just died still
// has its session, so it must have been heard during the last attempts.
func (e *Engine) isAtFault(ctx context.Context, f *follower, err error) bool {
	if ctx.Err() != nil {
		return errors.Is(context.Cause(ctx), errClientsWait)
	}
	if errors.Is(err, sessions.ErrGone) || !e.stillApplies(f.chunk) {
		return false
	}
	_, unreadable := errors.AsType[sourceError](err)
	return !unreadable || e.sessions.Punctual().Sound(f.chunk.source.ID, f.chunk.key)
}

func (e *Engine) orderCatchUp(ctx context.Context, f *follower) error {
	u := f.chunk
	if !e.stillApplies(u) {
		return errNoSource
	}
	order, err := e.describeCatchUp(u)
	if err != nil {
		return err
	}
	noted := e.forgetNotedLoss(u)
	r, err := f.Do(ctx, &metapb.Command{Command: &metapb.Command_CatchUp{CatchUp: order}}, clearStall)
	e.metrics.moved.Add(float64(r.GetMovedBytes()))
	switch _, refused := errors.AsType[*sessions.CommandError](err); {
	case err == nil, errors.Is(err, sessions.ErrGone):
		return err
	case !refused:
		e.cancelPull(order.Pull.Chunk, f.Session)
		return err
	case noted:
		e.noteLossAgain(u)
	}
	if r.GetSourceCorrupt() {
		u.source.SetHealth(u.key, sessions.Corrupt)
		e.leader.VerifyReplica(u.source.ID, u.key)
	}
	if r.GetSourceFailed() {
		return sourceError{err}
	}
	return err
}

// forgetNotedLoss is called before a member may become sound, after which the chunk may take writes
// even if the reply is lost. It returns whether the loss was committed when the catch-up began.
func (e *Engine) forgetNotedLoss(u *catchUp) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.waits, u.key)
	return u.lossNoted
}

// noteLossAgain undoes forgetNotedLoss, because a member is known to be still unverified.
func (e *Engine) noteLossAgain(u *catchUp) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.waits[u.key] = u.version
}

func (e *Engine) describeCatchUp(u *catchUp) (*metapb.CatchUp, error) {
	layers, err := e.layers(u.key.File)
	if err != nil {
		return nil, err
	}
	order := &metapb.CatchUp{Pull: &metapb.Pull{
		Chunk:          &metapb.ChunkAt{File: u.key.File, Index: u.key.Index, Version: u.version},
		Source:         u.source.ID,
		SourceAddress:  u.source.Address,
		Layers:         layers,
		SaveCollisions: sessions.MayHaveDiverged(e.leader),
	}}
	return order, e.leader.View(func(v *fsm.View) error {
		f, err := v.File(u.key.File)
		if err == nil {
			order.Pull.Blocks, order.Unflushed = f.Blocks(), v.Unflushed(u.key.File)
		}
		return err
	})
}
