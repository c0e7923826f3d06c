package recovery

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
	"pstorage/meta/scrubpb"
)

const (
	// stepWait is how long a step other than the pull may take.
	stepWait = 15 * time.Second
	// pullStall is how long a pull may make no progress.
	pullStall = time.Minute
	// gentleShare: moves that no client waits for get one in so many streams.
	gentleShare = 4
	// serversPerHost: a host gets the streams of so many servers, however many disks it has. They
	// share its network with the guests. Urgent rebuilds do not count.
	serversPerHost = 3
)

// target is a server that gets a replica.
type target struct {
	server uint32
	base   bool // it may have a stale replica to start from
}

// attempt is the rebuild of one chunk, on one server or several at once.
type attempt struct {
	key              fsm.ChunkKey
	version          uint64 // the chunk's before the target joins, and the attempt's from then on
	insync           []uint32
	planned          []target // never changes
	targets          []target // targets that have not failed
	lost             []uint32 // targets that became syncing and have failed since
	blocks           uint32
	layers           []uint32 // the file's, when the attempt was planned
	epoch            uint64
	partlyReconciled bool // not all of the file is reconciled at that
	joined           bool
	move             bool   // no replica is missing: the chunk gets one in a better place
	gentle           bool   // a move that no client waits for
	urgent           bool   // the chunk has too few replicas in sync, or with free space, to be written
	spared           bool   // a member, or the source, has failed, or a target has attached again: the chunk does not have to pause for that
	recreate         bool   // no replica is left: the targets get new ones, with all blocks lost ...
	path             string // ... in this volume,
	within           uint64 // of which so many blocks are before its end

	salvage bool           // instead of recreating it, the target keeps what it has completely
	restore *scrubpb.Aside // or it restores what it has set aside then

	size   replicaSize
	claims []func(used uint64) // one for each planned target
	pulled atomic.Uint64       // bytes, of the last target that has finished

	interrupted atomic.Bool // a lease was granted, or a member changed: start over without waiting
	ctx         context.Context
	cancel      context.CancelFunc
}

func (a *attempt) at() *metapb.ChunkAt {
	return &metapb.ChunkAt{File: a.key.File, Index: a.key.Index, Version: a.version}
}

// aimsAt tells whether a server was a target of the attempt, even if it has failed since.
func (a *attempt) aimsAt(server uint32) bool {
	return slices.ContainsFunc(a.planned, func(t target) bool { return t.server == server })
}

func (a *attempt) fail(server uint32) {
	a.targets = slices.DeleteFunc(a.targets, func(t target) bool { return t.server == server })
	if a.joined {
		a.lost = append(a.lost, server)
	}
}

func (a *attempt) failAll() {
	for _, t := range slices.Clone(a.targets) {
		a.fail(t.server)
	}
}

// spare ends the attempt because a member has failed.
func (a *attempt) spare() {
	a.spared = true
	a.failAll()
}

// rebuild carries out a batch, step by step (R7). Either all of its attempts are urgent, or none
// is.
func (e *Engine) rebuild(ctx context.Context, batch []*attempt) {
	left := e.leader.LeftOut()
	if left.Has(rules.R7prepare) {
		e.join(ctx, batch)
	}
	preparations := e.prepare(ctx, batch)
	if !left.Has(rules.R7prepare) {
		e.join(ctx, batch)
	}
	for _, p := range preparations {
		p.Release()
	}
	e.putBack(batch)
	if !left.Has(rules.R7bump) {
		e.bump(ctx, batch)
	}
	e.pull(ctx, batch)
	e.Kick()
}

// prepare is step 1: the targets take writes from the next version on, on top of what they have.
func (e *Engine) prepare(ctx context.Context, batch []*attempt) (all []*sessions.Preparation) {
	ctx, cancel := context.WithTimeout(ctx, stepWait)
	defer cancel()
	byServer := map[uint32][]*attempt{}
	for _, a := range batch {
		for _, t := range a.targets {
			byServer[t.server] = append(byServer[t.server], a)
		}
	}
	waits := map[uint32]*sessions.Preparation{}
	for server, attempts := range byServer {
		if s := e.sessions.Get(server); s != nil {
			if chunks := prepareChunks(attempts); attempts[0].recreate {
				waits[server] = s.PrepareLost(chunks)
			} else {
				waits[server] = s.Prepare(chunks, attempts[0].urgent)
			}
			all = append(all, waits[server])
		}
	}
	for server, attempts := range byServer {
		errs := make([]error, len(attempts))
		if w := waits[server]; w != nil {
			errs = w.Wait(ctx)
		}
		var failed failures
		for i, a := range attempts {
			if waits[server] == nil || errs[i] != nil {
				failed.add(a.key, errs[i])
				a.fail(server)
				a.spared = a.spared || errors.Is(errs[i], sessions.ErrGone)
			}
		}
		failed.log(e.log, "cannot prepare rebuilds", server)
	}
	return all
}

func prepareChunks(attempts []*attempt) (out []*metapb.PrepareChunk) {
	for _, a := range attempts {
		version := a.version + 1
		if a.joined { // only if a test switches R7prepare off
			version = a.version
		}
		out = append(out, &metapb.PrepareChunk{File: a.key.File, Index: a.key.Index, Blocks: a.blocks, Layers: a.layers,
			Epoch: a.epoch, Version: version, Syncing: !a.recreate})
	}
	return out
}

// join is step 2: the prepared replicas become syncing, unless the chunk or its file has changed
// since (R7prepare, R7lease).
func (e *Engine) join(ctx context.Context, batch []*attempt) {
	var joins changes
	byKey := map[fsm.ChunkKey]*attempt{}
	for _, a := range batch {
		if len(a.targets) == 0 || a.ctx.Err() != nil {
			a.failAll()
			continue
		}
		ch := &fsmpb.Change{Version: a.version}
		for _, t := range a.targets {
			ch.Syncing = append(ch.Syncing, t.server)
		}
		if f := joins.add(a.key, ch); !e.leader.LeftOut().Has(rules.R7lease) {
			dependOn(f, a.epoch, a.partlyReconciled)
		}
		byKey[a.key] = a
	}
	if joins.count == 0 {
		return
	}
	outcomes, err := e.leader.Alter(ctx, joins.order)
	if err != nil {
		e.log.Warn("recovery", "step", "commit rebuilds", "error", err)
		for _, a := range byKey {
			a.failAll()
		}
		return
	}
	for i := range outcomes {
		a := byKey[outcomes[i].Key]
		if outcomes[i].Err != nil {
			a.interrupted.Store(true)
			a.failAll()
			continue
		}
		a.joined, a.version = true, outcomes[i].Chunk.Version
	}
}

// putBack marks replicas stale that were prepared in vain, or removes them if no rebuild can start
// from them. It includes replicas whose preparation failed, since they may exist all the same, and
// those on servers that are silent, since a silent server may go on without attaching again.
func (e *Engine) putBack(batch []*attempt) {
	stale, useless := map[uint32][]fsm.ChunkKey{}, map[uint32][]fsm.ChunkKey{}
	for _, a := range batch {
		for _, t := range a.planned {
			switch {
			case a.joined && slices.Contains(a.targets, t):
			case t.base:
				stale[t.server] = append(stale[t.server], a.key)
			default:
				useless[t.server] = append(useless[t.server], a.key)
			}
		}
	}
	for server, keys := range stale {
		if s := e.sessions.Attached(server); s != nil {
			s.Demote(keys)
			e.sessions.Forgotten(server, keys) // the file may have been deleted, and its garbage removed there, before they were prepared
		}
	}
	for server, keys := range useless {
		if s := e.sessions.Attached(server); s != nil {
			s.Remove(keys)
		}
	}
}

// bump is step 3: every replica in sync gets the new version. So a writer with the old map is
// refused, and learns of the target (R7bump). If one of them fails, the attempt ends.
func (e *Engine) bump(ctx context.Context, batch []*attempt) {
	ctx, cancel := context.WithTimeout(ctx, stepWait)
	defer cancel()
	byServer := map[uint32][]*attempt{}
	for _, a := range batch {
		if !a.joined {
			continue
		}
		for _, s := range a.insync {
			byServer[s] = append(byServer[s], a)
		}
	}
	waits := map[uint32]sessions.Pending{}
	for server, attempts := range byServer {
		s := e.sessions.Get(server)
		if s == nil {
			for _, a := range attempts {
				a.spare()
			}
			delete(byServer, server)
			continue
		}
		var chunks []*metapb.ChunkAt
		for _, a := range attempts {
			chunks = append(chunks, a.at())
		}
		waits[server] = s.BumpVersions(chunks, attempts[0].urgent)
	}
	for server, attempts := range byServer {
		for i, err := range waits[server].Wait(ctx) {
			if err != nil {
				attempts[i].spare()
			}
		}
	}
}

// pulled is the result of one pull.
type pulled struct {
	a      *attempt
	target uint32
	err    error
}

// sourceError is the error of a pull whose source has failed.
type sourceError struct{ error }

func (e sourceError) Unwrap() error { return e.error }

// pull is steps 4 and 5: all targets pull, within limits, and each becomes in sync when it has
// everything. An attempt ends with its own pulls. So a chunk that has lost another member meanwhile
// starts over while the rest of the batch goes on.
func (e *Engine) pull(ctx context.Context, batch []*attempt) {
	good, left := map[*attempt]int{}, map[*attempt]int{}
	results, count := make(chan pulled, len(batch)*fsm.MaxReplicas), 0
	rate, streams := e.leader.Settings().RecoveryRate, e.leader.Settings().RecoveryStreams
	var over []*attempt
	for _, a := range batch {
		if !a.joined || len(a.targets) == 0 {
			over = append(over, a)
			continue
		}
		left[a] = len(a.targets)
		for _, t := range a.targets {
			count++
			e.work.Go(func() { results <- pulled{a, t.server, e.pullOne(a, t.server, rate, streams)} })
		}
	}
	for e.end(ctx, over, good); count > 0; e.end(ctx, over, good) {
		some := drain(results)
		count -= len(some)
		e.commit(ctx, some, good)
		over = over[:0]
		for _, p := range some {
			if left[p.a]--; left[p.a] == 0 {
				over = append(over, p.a)
			}
		}
	}
}

// end ends attempts that have nothing left to do.
func (e *Engine) end(ctx context.Context, over []*attempt, good map[*attempt]int) {
	if len(over) > 0 {
		e.undo(ctx, over)
		e.finish(over, good)
	}
}

// streamLimits returns how many pulls of the attempt's kind may share a target, a source, and the
// target's host.
func (a *attempt) streamLimits(streams int) (target, source, host int) {
	target = streams
	if a.urgent { // an awaited chunk queues behind these on the disk
		target = max(target/2, 1)
	}
	if a.gentle {
		target = max(target/gentleShare, 1)
	}
	if source = target; !a.urgent { // only these are throttled
		source *= 2
	}
	return target, source, serversPerHost * streams
}

func (e *Engine) pullOne(a *attempt, server uint32, rate uint64, streams int) error {
	targetStreams, sourceStreams, hostStreams := a.streamLimits(streams)
	freeTarget, awaited, err := e.takeSlot(a.ctx, a.key, slot{kind: targetSlot, server: server, urgent: a.urgent}, targetStreams)
	if err != nil {
		return err
	}
	defer freeTarget()
	source := e.source(a)
	if source == nil {
		return sourceError{errNoSource}
	}
	freeSource, awaitedSince, err := e.takeSlot(a.ctx, a.key, slot{kind: sourceSlot, server: source.ID, urgent: a.urgent}, sourceStreams)
	if err != nil {
		return err
	}
	defer freeSource()
	t := e.sessions.Get(server)
	if t == nil {
		return sessions.ErrGone
	}
	freeHost := func() {}
	if !a.urgent {
		if freeHost, err = e.slots.take(a.ctx, slot{kind: targetSlot, host: cmp.Or(t.Host, t.Address)}, hostStreams); err != nil {
			return err
		}
	}
	defer freeHost()
	layers, err := e.layers(a.key.File)
	if err != nil {
		return err
	}
	r, err := t.Pull(a.ctx, &metapb.Pull{Chunk: a.at(), Source: source.ID, SourceAddress: source.Address, BytesPerSecond: rate, Layers: layers,
		Blocks: a.blocks, Urgent: a.urgent, Awaited: awaited || awaitedSince, Packs: e.packs(a.key), SaveCollisions: sessions.MayHaveDiverged(e.leader)},
		pullStall, func() { freeHost(); freeSource(); freeTarget() }) // others can pull while the disk syncs
	if err != nil {
		if a.ctx.Err() == nil {
			e.pauses.tried(a.key, source.ID, asSource)
			e.pauses.tried(a.key, server, asTarget)
		}
		if r.GetSourceCorrupt() { // nothing had found that out before: have the whole replica verified
			e.leader.VerifyReplica(source.ID, a.key)
		}
		if errors.Is(err, sessions.ErrTimeout) || a.ctx.Err() != nil {
			e.cancelPull(a.at(), t)
		}
		if r.GetSourceFailed() {
			return sourceError{err}
		}
		return err
	}
	e.metrics.moved.Add(float64(r.MovedBytes))
	e.meter.add(r.MovedBytes, 1)
	a.pulled.Store(r.MovedBytes)
	return nil
}

// layers returns the file's present layers. If a layer begins later, the target gets all writes to
// it, since all replicas have been bumped by then (R7bump). If it began between the attempt's plan
// and the bump, the target may have missed some of them (R11), so it has to pull that layer too.
// Layers of deleted snapshots are left out: the target counts them as gone, as the source may do
// already (R11gone).
func (e *Engine) layers(file uint64) (layers []uint32, err error) {
	err = e.leader.View(func(v *fsm.View) error {
		f, err := v.File(file)
		if err == nil {
			layers = v.Standing(file, f.Node)
		}
		return err
	})
	return layers, err
}

// packs returns the packs that a chunk's source may have. None of them is released while the target
// is syncing.
func (e *Engine) packs(k fsm.ChunkKey) (all []*packpb.Identity) {
	_ = e.leader.View(func(v *fsm.View) error { // without them, the target pulls all blocks
		for _, p := range v.Packs().Of(k) {
			all = append(all, p.Identity)
		}
		return nil
	})
	return all
}

// cancelPull tells the target that the engine does not wait for the pull any more.
func (e *Engine) cancelPull(at *metapb.ChunkAt, t *sessions.Session) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err := t.Do(ctx, &metapb.Command{Command: &metapb.Command_Cancel{Cancel: &metapb.CancelPull{Chunk: at}}}, time.Second)
	if err != nil {
		e.log.Info("cannot cancel a replica transfer", "server", t.ID, "file", at.File, "chunk", at.Index, "error", err)
	}
}

// source chooses the replica in sync that the fewest targets pull from. After failures, the
// replicas take turns.
func (e *Engine) source(a *attempt) *sessions.Session {
	sound := slices.DeleteFunc(slices.Clone(a.insync), func(server uint32) bool { return !e.sessions.Sound(server, a.key) })
	if len(sound) == 0 {
		return nil
	}
	return e.sessions.Get(slices.MinFunc(sound, func(x, y uint32) int {
		return cmp.Or(e.pauses.lastTried(a.key, x, asSource).Compare(e.pauses.lastTried(a.key, y, asSource)),
			cmp.Compare(e.slots.pulledFrom(x), e.slots.pulledFrom(y)))
	}))
}

var errNoSource = errors.New("no replica is usable as the source")
