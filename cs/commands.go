package cs

import (
	"errors"
	"fmt"
	"reflect"

	"golang.org/x/sync/errgroup"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/meta/metapb"
)

const (
	// commandQueue is how many commands may wait for execution. When it is full, the server stops
	// reading the stream.
	commandQueue = 1024
	// sharing is how many calls of the engine run at once.
	sharing = 16
)

// executor executes commands in order. Commands of one kind that wait together become one call of
// the engine, or parallel calls, so that they share syncs.
func (a *attachment) executor() {
	var ahead *metapb.Command // taken from the queue, but not executed yet
	for {
		first := ahead
		if ahead = nil; first == nil {
			first = <-a.cmds
		}
		if first == nil {
			return
		}
		if a.ctx.Err() != nil {
			continue // the queue is closed soon
		}
		batch := []*metapb.Command{first}
		for joins(first) && ahead == nil && len(batch) < commandQueue {
			select {
			case c := <-a.cmds:
				if c != nil && sameKind(first, c) {
					batch = append(batch, c)
					continue
				}
				ahead = c
			default:
			}
			break
		}
		a.execute(batch)
	}
}

// joins reports whether commands of c's kind are executed together.
func joins(c *metapb.Command) bool { return preparations(c) != nil || members(c) != nil }

func sameKind(a, b *metapb.Command) bool {
	return reflect.TypeOf(a.Command) == reflect.TypeOf(b.Command)
}

// preparations returns the replicas that a command asks to prepare, nil for other commands.
func preparations(c *metapb.Command) (list []store.Preparation) {
	for _, p := range c.GetPrepare().GetChunks() {
		list = append(list, preparation(p))
	}
	for _, p := range c.GetPrepareLost().GetChunks() {
		lost := preparation(p)
		lost.Lost = true
		list = append(list, lost)
	}
	return list
}

// members returns the chunks that a command bumps, promotes, demotes or removes, nil for other
// commands.
func members(c *metapb.Command) []*metapb.ChunkAt {
	switch k := c.Command.(type) {
	case *metapb.Command_BumpVersions:
		return k.BumpVersions.Chunks
	case *metapb.Command_Promote:
		return k.Promote.Chunks
	case *metapb.Command_Demote:
		return k.Demote.Chunks
	case *metapb.Command_Remove:
		return k.Remove.Chunks
	}
	return nil
}

// execute executes commands of one kind.
func (a *attachment) execute(batch []*metapb.Command) {
	var chunks []*metapb.ChunkAt
	for _, c := range batch {
		chunks = append(chunks, members(c)...)
	}
	c := batch[0]
	a.s.progress.begin(c.Id, a.send) // the leader sends one command of its queue at a time
	switch k := c.Command.(type) {
	case *metapb.Command_Prepare, *metapb.Command_PrepareLost:
		a.prepare(batch)
	case *metapb.Command_BumpVersions:
		a.results(batch, a.s.engine.BumpAll(bumpsOf(chunks)))
	case *metapb.Command_Promote:
		a.results(batch, a.promote(chunks))
	case *metapb.Command_Demote:
		a.quarantine(chunks)
		a.results(batch, a.giveUp(chunks, a.s.engine.Demote))
	case *metapb.Command_Remove:
		a.quarantine(chunks)
		a.results(batch, a.giveUp(chunks, a.s.engine.Remove))
	case *metapb.Command_Cancel:
		a.s.pulls.cancel(chunkOf(k.Cancel.Chunk), k.Cancel.Chunk.GetVersion())
		a.result(c.Id, nil)
	case *metapb.Command_Pull:
		a.startPull(c.Id, k.Pull)
	case *metapb.Command_ClearUnverified:
		a.startClear(c.Id, k.ClearUnverified)
	case *metapb.Command_CatchUp:
		a.startCatchUp(c.Id, k.CatchUp)
	case *metapb.Command_AllowFlush:
		a.s.wg.Go(func() { a.allowFlush(c.Id, k.AllowFlush) })
	case *metapb.Command_Verify:
		a.startVerify(c.Id, k.Verify)
	case *metapb.Command_Mend:
		a.startRepair(c.Id, k.Mend)
	case *metapb.Command_Examine:
		a.startExamine(c.Id, k.Examine)
	case *metapb.Command_Rewrite:
		a.startRewrite(c.Id, k.Rewrite)
	case *metapb.Command_Revive:
		a.startRevive(c.Id, k.Revive)
	case *metapb.Command_Pack:
		a.startPack(c.Id, k.Pack)
	case *metapb.Command_Merge:
		a.startMerge(c.Id, k.Merge)
	default:
		a.fail(c.Id, fmt.Errorf("unknown command %T", c.Command))
	}
}

func chunkOf(c *metapb.ChunkAt) chunk.ID { return chunk.ID{File: c.GetFile(), Index: c.GetIndex()} }

// each calls do for every chunk, several at a time so that they share syncs.
func (a *attachment) each(chunks []*metapb.ChunkAt, do func(chunk.ID, uint64) error) []error {
	errs := make([]error, len(chunks))
	var g errgroup.Group
	g.SetLimit(sharing)
	for i, c := range chunks {
		g.Go(func() error {
			errs[i] = do(chunkOf(c), c.Version)
			a.s.progress.step()
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs
	return errs
}

func bumpsOf(chunks []*metapb.ChunkAt) []store.Bump {
	bumps := make([]store.Bump, len(chunks))
	for i, c := range chunks {
		bumps[i] = store.Bump{ID: chunkOf(c), Version: c.Version}
	}
	return bumps
}

func (a *attachment) promote(chunks []*metapb.ChunkAt) []error {
	defer a.s.merger.wanted()
	return a.each(chunks, func(id chunk.ID, version uint64) error {
		err := a.s.engine.Promote(id, version)
		if err == nil {
			a.s.pulls.forget(id)
		}
		return err
	})
}

// giveUp demotes or removes chunks with one call. If that fails, it handles them one by one, to
// find out which of them fail.
func (a *attachment) giveUp(chunks []*metapb.ChunkAt, do func([]chunk.ID) error) []error {
	ids := make([]chunk.ID, len(chunks))
	for i, c := range chunks {
		ids[i] = chunkOf(c)
		a.s.pulls.cancel(ids[i], 0)
		a.s.pulls.forget(ids[i])
	}
	errs := make([]error, len(ids))
	if len(ids) == 0 || do(ids) == nil {
		a.s.forgetReports(ids...)
		return errs
	}
	for i, id := range ids {
		if errs[i] = do([]chunk.ID{id}); errs[i] == nil {
			a.s.forgetReports(id)
		}
	}
	return errs
}

// prepare executes Prepare commands with one call of the engine.
func (a *attachment) prepare(batch []*metapb.Command) {
	var list []store.Preparation
	for _, c := range batch {
		list = append(list, preparations(c)...)
	}
	for i := range list {
		a.s.pulls.prepared(list[i].ID)
		a.s.forgetReports(list[i].ID)
	}
	durable := make(chan error, 1)
	// in parallel with the replicas' syncs: a server with replicas of a new volume must remember that
	// the volume was committed
	go func() { durable <- a.s.committed.Sync() }()
	errs := a.s.engine.Prepare(list)
	if err := <-durable; err != nil {
		for i := range errs {
			errs[i] = errors.Join(errs[i], err)
		}
	}
	a.results(batch, errs)
}

func preparation(p *metapb.PrepareChunk) store.Preparation {
	state := store.InSync
	if p.Syncing {
		state = store.Syncing
	}
	return store.Preparation{ID: chunk.ID{File: p.File, Index: p.Index}, Blocks: p.Blocks, Layers: p.Layers,
		Epoch: p.Epoch, Version: p.Version, State: state, ForDiscard: p.ForDiscard, ForWrite: p.ForWrite, Origin: string(p.Origin)}
}

// results reports the outcomes of several commands; errs has one error for each of their chunks.
func (a *attachment) results(batch []*metapb.Command, errs []error) {
	for _, c := range batch {
		n := max(len(members(c)), len(c.GetPrepare().GetChunks()), len(c.GetPrepareLost().GetChunks()))
		a.result(c.Id, errs[:n])
		errs = errs[n:]
	}
}

// result reports the outcome of a command, with one error per chunk.
func (a *attachment) result(id uint64, errs []error) {
	for _, err := range errs {
		if err != nil {
			a.s.log.Warn("command failed", "id", id, "error", err)
		}
	}
	a.quietResult(id, errs)
}

// quietResult is result for errors that are expected.
func (a *attachment) quietResult(id uint64, errs []error) {
	r := &metapb.Result{Id: id, Errors: make([]string, len(errs))}
	for i, err := range errs {
		if err != nil {
			r.Errors[i] = err.Error()
		}
	}
	a.enqueue(&metapb.FromServer{Message: &metapb.FromServer_Result{Result: r}})
}

// fail reports that a command has failed as a whole.
func (a *attachment) fail(id uint64, err error) {
	a.s.log.Warn("command failed", "id", id, "error", err)
	r := &metapb.Result{Id: id, Error: err.Error()}
	if left, ok := errors.AsType[notWhole](err); ok {
		r.Left = uint64(left)
	}
	var corrupt sourceCorrupt
	r.SourceCorrupt = errors.As(err, &corrupt)
	var source sourceFailed
	r.SourceFailed = errors.As(err, &source) || errors.Is(err, store.ErrNoAnswer)
	a.enqueue(&metapb.FromServer{Message: &metapb.FromServer_Result{Result: r}})
}
