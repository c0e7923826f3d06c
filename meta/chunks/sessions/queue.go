package sessions

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

type kind int

const (
	prepare kind = iota
	prepareLost
	bump
	demote
	removal
	promote
)

// queuedCall is a request that waits in the queue, or for its answer.
type queuedCall struct {
	kind     kind
	urgent   bool // it goes before those that are not urgent
	prepares []*metapb.PrepareChunk
	chunks   []*metapb.ChunkAt
	done     chan struct{}
	errs     []error // one per chunk, once done
}

func (c *queuedCall) size() int { return len(c.prepares) + len(c.chunks) }

func (c *queuedCall) fail(err error) {
	c.errs = make([]error, c.size())
	for i := range c.errs {
		c.errs[i] = err
	}
	close(c.done)
}

// Pending is a request in a queue. Errs waits for it.
type Pending struct{ call *queuedCall }

// Done is closed when the server has answered, or the session has ended.
func (p Pending) Done() <-chan struct{} { return p.call.done }

// Errs waits for Done and returns one error per chunk, nil where the server succeeded.
func (p Pending) Errs() []error {
	<-p.call.done
	return p.call.errs
}

// Wait returns one error per chunk. If the context ends before the server answers, all are the
// context's.
func (p Pending) Wait(ctx context.Context) []error {
	select {
	case <-p.call.done:
	case <-ctx.Done():
	}
	select {
	case <-p.call.done:
		return p.call.errs
	default:
		errs := make([]error, p.call.size())
		for i := range errs {
			errs[i] = ctx.Err()
		}
		return errs
	}
}

// enqueue puts a request in the queue. Called with mu held.
func (s *Session) enqueue(c *queuedCall) Pending {
	c.done = make(chan struct{})
	switch {
	case s.err != nil:
		c.fail(fmt.Errorf("chunk server %d: %w: %w", s.ID, ErrGone, s.err))
	case len(s.queue) >= maxQueue:
		c.fail(fmt.Errorf("chunk server %d: %w", s.ID, ErrBusy))
	case c.size() == 0:
		close(c.done)
	default:
		s.queue = slices.Insert(s.queue, s.placeOf(c), c)
		retry.Wake(s.queueWake)
	}
	return Pending{c}
}

// placeOf returns a request's place in the queue. An urgent one goes behind the urgent ones at the
// front, but never before a request that concerns the same chunks.
func (s *Session) placeOf(c *queuedCall) int {
	if !c.urgent {
		return len(s.queue)
	}
	front := 0
	for front < len(s.queue) && s.queue[front].urgent {
		front++
	}
	own := map[fsm.ChunkKey]bool{}
	c.each(func(k fsm.ChunkKey) { own[k] = true })
	for at := len(s.queue); at > front; at-- {
		if s.queue[at-1].concerns(own) {
			return at
		}
	}
	return front
}

// each calls f for the chunks of a request.
func (c *queuedCall) each(f func(fsm.ChunkKey)) {
	for _, p := range c.prepares {
		f(keyOf(p.File, p.Index))
	}
	for _, at := range c.chunks {
		f(keyOf(at.File, at.Index))
	}
}

func keyOf(file uint64, index uint32) fsm.ChunkKey { return fsm.ChunkKey{File: file, Index: index} }

// Preparation is a request for replicas. Until the caller releases it none of them is demoted or
// removed: the caller does so once it is decided whether the server is a member.
type Preparation struct {
	Pending
	session  *Session
	fresh    bool // new replicas, not a rebuild's target
	released bool
}

// Prepare orders the server to create replicas. It asserts that none of them is a member's already,
// since preparing would discard its data. urgent: a client waits to write to them.
func (s *Session) Prepare(chunks []*metapb.PrepareChunk, urgent bool) *Preparation {
	return s.prepare(prepare, chunks, urgent)
}

// PrepareLost is Prepare for new replicas in which all blocks are lost.
func (s *Session) PrepareLost(chunks []*metapb.PrepareChunk) *Preparation {
	return s.prepare(prepareLost, chunks, false)
}

func (s *Session) prepare(k kind, chunks []*metapb.PrepareChunk, urgent bool) *Preparation {
	fresh := slices.ContainsFunc(chunks, func(c *metapb.PrepareChunk) bool { return !c.Syncing })
	chunks = s.withOrigins(chunks)
	if s.registry.hasSpared.Load() {
		keys := make([]fsm.ChunkKey, len(chunks))
		for i, c := range chunks {
			keys[i] = keyOf(c.File, c.Index)
		}
		s.registry.Supersede(keys)
	}
	if fresh {
		s.registry.pendingReplicas.begin(s.ID)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range chunks {
		s.preparing[keyOf(c.File, c.Index)]++
	}
	call := &queuedCall{kind: k, urgent: urgent, prepares: chunks}
	if err := s.assertNoMember(chunks); err != nil {
		call.done = make(chan struct{})
		call.fail(err)
		return &Preparation{Pending: Pending{call}, session: s, fresh: fresh}
	}
	return &Preparation{Pending: s.enqueue(call), session: s, fresh: fresh}
}

// assertNoMember fails if one of the replicas is a member. That is a bug only while this server
// leads: a deposed leader's state includes the chunks that its successor has allocated or rebuilt.
func (s *Session) assertNoMember(chunks []*metapb.PrepareChunk) error {
	err := s.noMember(chunks)
	if !errors.Is(err, ErrMember) {
		return err
	}
	if s.registry.Deposed() {
		return ErrClosed
	}
	s.log.Error("assertion failed", "error", err)
	return err
}

func (s *Session) noMember(chunks []*metapb.PrepareChunk) error {
	return s.registry.state.View(func(v *fsm.View) error {
		var rec fsm.Chunk
		for _, c := range chunks {
			if v.Chunk(keyOf(c.File, c.Index), &rec) && rec.Member(s.ID) {
				return fmt.Errorf("chunk server %d, chunk %d.%d: %w", s.ID, c.File, c.Index, ErrMember)
			}
		}
		return nil
	})
}

// Release allows the replicas to be demoted and removed.
func (p *Preparation) Release() {
	s := p.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.released {
		return
	}
	p.released = true
	for _, c := range p.call.prepares {
		k := keyOf(c.File, c.Index)
		if s.preparing[k]--; s.preparing[k] == 0 {
			delete(s.preparing, k)
		}
	}
	if p.fresh {
		s.registry.pendingReplicas.end(s.ID)
	}
}

// BumpVersions orders the server to set the versions of replicas.
func (s *Session) BumpVersions(chunks []*metapb.ChunkAt, urgent bool) Pending {
	return s.plain(bump, chunks, urgent)
}

// Promote orders the server to make rebuilt replicas in-sync ones.
func (s *Session) Promote(chunks []*metapb.ChunkAt, urgent bool) Pending {
	return s.plain(promote, chunks, urgent)
}

func (s *Session) plain(k kind, chunks []*metapb.ChunkAt, urgent bool) Pending {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.enqueue(&queuedCall{kind: k, urgent: urgent, chunks: chunks})
}

// Demote orders the server to mark replicas stale, Remove to delete them. Both leave out replicas
// that are members or are being prepared, and return the chunks that they included.
func (s *Session) Demote(keys []fsm.ChunkKey) ([]fsm.ChunkKey, Pending) {
	return s.discard(demote, keys)
}

// Remove deletes replicas; see Demote.
func (s *Session) Remove(keys []fsm.ChunkKey) ([]fsm.ChunkKey, Pending) {
	return s.discard(removal, keys)
}

func (s *Session) discard(k kind, keys []fsm.ChunkKey) (kept []fsm.ChunkKey, p Pending) {
	s.mu.Lock()
	defer s.mu.Unlock()
	call := &queuedCall{kind: k}
	err := s.registry.state.View(func(v *fsm.View) error {
		var c fsm.Chunk
		for _, key := range keys {
			if !v.Chunk(key, &c) {
				c = fsm.Chunk{}
			}
			if s.preparing[key] > 0 || c.Member(s.ID) || v.Packs().Keeps(s.ID, key) {
				continue
			}
			kept = append(kept, key)
			call.chunks = append(call.chunks, &metapb.ChunkAt{File: key.File, Index: key.Index, Version: c.Version, Corrupt: corruptOn(&c, s.ID)})
		}
		return nil
	})
	if err != nil {
		call.done = make(chan struct{})
		call.fail(err)
		return kept, Pending{call}
	}
	return kept, s.enqueue(call)
}

// corruptOn tells whether a former member's replica was found corrupt (R10).
func corruptOn(c *fsm.Chunk, server uint32) bool {
	return slices.ContainsFunc(c.Former, func(f fsm.FormerMember) bool { return f.Server == server && f.Corrupt })
}

// runQueue sends one command after the other until the session ends.
func (s *Session) runQueue() {
	for {
		select {
		case <-s.queueWake:
		case <-s.done:
			return
		}
		for s.sendNext() {
		}
	}
}

// sendNext sends the first request, merged with others like it, as one command; false: the queue is
// empty.
func (s *Session) sendNext() bool {
	s.mu.Lock()
	calls := s.takeMergeable()
	if len(calls) == 0 {
		s.mu.Unlock()
		return false
	}
	p, err := s.start(command(calls))
	s.mu.Unlock()
	if err == nil {
		err = s.await(context.Background(), p, queueTimeout)
		if err == nil {
			err = p.err
		}
	}
	if err != nil {
		for _, c := range calls {
			c.fail(err)
		}
		s.End(err)
		return false
	}
	s.answer(calls, p.result)
	return true
}

// takeMergeable takes the first request from the queue, and later ones of its kind. It skips a
// later one if that would overtake a request that concerns the same chunks.
func (s *Session) takeMergeable() (calls []*queuedCall) {
	total, limit := 0, maxMerge
	passed := map[fsm.ChunkKey]bool{}
	var left []*queuedCall
	for i, c := range s.queue {
		if i > 0 && total >= limit || len(passed) > maxMerge { // searching further costs more than another command
			left = append(left, s.queue[i:]...)
			break
		}
		if i == 0 && len(c.prepares) > 0 {
			limit = maxPrepare
		}
		if i == 0 || c.kind == calls[0].kind && c.urgent == calls[0].urgent && total+c.size() <= limit && !c.concerns(passed) {
			calls, total = append(calls, c), total+c.size()
			continue
		}
		left = append(left, c)
		c.each(func(k fsm.ChunkKey) { passed[k] = true })
	}
	s.queue = left
	return calls
}

// concerns tells whether the request is for one of the chunks.
func (c *queuedCall) concerns(chunks map[fsm.ChunkKey]bool) (yes bool) {
	c.each(func(k fsm.ChunkKey) { yes = yes || chunks[k] })
	return yes
}

func command(calls []*queuedCall) *metapb.Command {
	var prepares []*metapb.PrepareChunk
	var chunks []*metapb.ChunkAt
	for _, c := range calls {
		prepares, chunks = append(prepares, c.prepares...), append(chunks, c.chunks...)
	}
	switch calls[0].kind {
	case prepare:
		return &metapb.Command{Command: &metapb.Command_Prepare{Prepare: &metapb.Prepare{Chunks: prepares}}}
	case prepareLost:
		return &metapb.Command{Command: &metapb.Command_PrepareLost{PrepareLost: &metapb.Prepare{Chunks: prepares}}}
	case bump:
		return &metapb.Command{Command: &metapb.Command_BumpVersions{BumpVersions: &metapb.BumpVersions{Chunks: chunks}}}
	case demote:
		return &metapb.Command{Command: &metapb.Command_Demote{Demote: &metapb.Demote{Chunks: chunks}}}
	case removal:
		return &metapb.Command{Command: &metapb.Command_Remove{Remove: &metapb.Remove{Chunks: chunks}}}
	default:
		return &metapb.Command{Command: &metapb.Command_Promote{Promote: &metapb.Promote{Chunks: chunks}}}
	}
}

// answer divides a result among the merged calls.
func (s *Session) answer(calls []*queuedCall, r *metapb.Result) {
	total, at := 0, 0
	for _, c := range calls {
		total += c.size()
	}
	for _, c := range calls {
		c.errs = make([]error, c.size())
		for i := range c.errs {
			if text := errorOf(r, at, total); text != "" {
				c.errs[i] = &CommandError{s.ID, text}
			}
			at++
		}
		close(c.done)
	}
}
