package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// CloneVolume clones the present data of a volume, which can be in use, through an implicit
// snapshot (see package fsm). The clone has every write that was acknowledged before the call.
func (l *Leader) CloneVolume(ctx context.Context, in *metapb.CloneRequest) (*metapb.FileInfo, error) {
	if len(in.Uuid) == 0 || in.Snapshot != "" {
		return nil, Status(invalid("a request to clone a volume must have a UUID and no snapshot"))
	}
	c := cloneCommand(in)
	f, err := l.created(c.Creation)
	if f == nil && err == nil {
		if f, err = l.cloneVolume(ctx, in, c); err != nil {
			if earlier, _ := l.created(c.Creation); earlier != nil { // a concurrent attempt has succeeded
				f, err = earlier, nil
			}
		}
	}
	if err != nil {
		return nil, snapshotStatus(err)
	}
	return info(f), nil
}

func cloneCommand(in *metapb.CloneRequest) *fsmpb.CloneNode {
	return &fsmpb.CloneNode{Path: in.NewPath, Attributes: fsm.AttributesIn(in.Attributes), Created: unixNow(),
		Creation: creationOf(in.Uuid, in), Labels: in.Labels, Size: in.Size}
}

// cloneVolume takes a snapshot only if it cannot share one. Each snapshot adds a layer to the
// source, and a volume has at most fsm.MaxSnapshots of those.
func (l *Leader) cloneVolume(ctx context.Context, in *metapb.CloneRequest, c *fsmpb.CloneNode) (*fsm.File, error) {
	if err := cmp.Or(newVolume(in.NewPath), l.allowClone(in)); err != nil {
		return nil, err
	}
	source, unchanged, err := l.cloneSource(in.Path, c)
	if err == nil {
		err = l.keepIOLimits(ctx, c, source.ID)
	}
	if err != nil {
		return nil, err
	}
	if f, done, err := l.cloneShared(ctx, c, unchanged); done {
		return f, err
	}
	turn, recent, err := l.cloning.enter(ctx, source.ID)
	if err != nil {
		return nil, err
	}
	if recent != nil {
		turn.leave(nil)
		if f, done, err := l.cloneShared(ctx, c, recent); done {
			return f, err
		}
		return nil, fmt.Errorf("%s: %w", in.Path, fsm.ErrConflict)
	}
	f, taken, err := l.cloneAlone(ctx, in.Path, source.ID, c)
	turn.leave(taken)
	return f, err
}

// cloneSource returns the volume at a path if it can be cloned, and the implicit snapshot that
// still equals it, if any.
func (l *Leader) cloneSource(path string, c *fsmpb.CloneNode) (source *fsm.File, unchanged []byte, err error) {
	err = l.View(func(v *fsm.View) error {
		if source, err = v.Lookup(path); err != nil {
			return err
		}
		if source.Node.Directory || source.Node.Link != "" {
			return invalid("%s is not a volume", path)
		}
		unchanged = v.UnchangedSince(source)
		return errors.Join(v.CheckClone(c, source), v.License().AllowSnapshots())
	})
	return source, unchanged, err
}

// cloneShared adds a clone to an implicit snapshot. It is not done if there is no such snapshot, or
// if that has just lost its last clone.
func (l *Leader) cloneShared(ctx context.Context, c *fsmpb.CloneNode, snapshot []byte) (f *fsm.File, done bool, err error) {
	if snapshot == nil {
		return nil, false, nil
	}
	c = proto.CloneOf(c)
	c.Snapshot = snapshot
	f, err = propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_Clone{Clone: c}})
	return f, !errors.Is(err, fsm.ErrUnknownSnapshot), err
}

// cloneAlone clones a volume during the caller's turn. It also returns the ID of the snapshot if it
// has taken a new one.
func (l *Leader) cloneAlone(ctx context.Context, path string, file uint64, c *fsmpb.CloneNode) (f *fsm.File, taken []byte, err error) {
	source, unchanged, err := l.cloneSource(path, c)
	if err != nil {
		return nil, nil, err
	}
	if source.ID != file {
		return nil, nil, fmt.Errorf("%s: %w", path, fsm.ErrConflict)
	}
	if f, done, err := l.cloneShared(ctx, c, unchanged); done {
		return f, nil, err
	}
	var id []byte
	if err := l.View(func(v *fsm.View) error { id = v.PendingClone(file, c.Creation); return nil }); err != nil {
		return nil, nil, err
	}
	if id == nil || l.LeaseOver(file, source.Node) { // without its holder, a pending snapshot is lost
		random := uuid.New()
		id, taken = random[:], random[:]
	}
	if err := l.takeImplicit(ctx, source, id, c); err != nil {
		return nil, nil, err
	}
	if f, err = l.created(c.Creation); f != nil || err != nil {
		return f, taken, err
	}
	l.merge.Kick() // the snapshot has no clone
	if _, _, err = l.cloneSource(path, c); err == nil {
		err = fmt.Errorf("%s: %w", c.Path, fsm.ErrConflict)
	}
	return nil, nil, err
}

// takeImplicit takes the snapshot that creates a clone. If no client has the volume open,
// recovery's client fences it first, as for a scheduled snapshot (R11).
func (l *Leader) takeImplicit(ctx context.Context, source *fsm.File, id []byte, c *fsmpb.CloneNode) error {
	n := source.Node
	if !l.LeaseOver(source.ID, n) || !l.TakesOver() || n.Small != 0 || n.Incoming != nil {
		return l.snapshots.TakeImplicit(ctx, source.Path, id, c)
	}
	if err := l.TakeOver(ctx, source); err != nil {
		return err
	}
	take := &fsmpb.TakeSnapshot{File: source.ID, Epoch: n.Epoch + 1, Idle: true,
		Snapshot: &fsmpb.Snapshot{Id: id, Layer: n.Layers[len(n.Layers)-1], Created: unixNow(), Implicit: true, Clone: c}}
	_, err := l.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{take}}}})
	return err
}

// cloneQueues lets one caller at a time take a snapshot to clone a file. The callers that were
// waiting when its turn began can share that snapshot.
type cloneQueues struct {
	mu     sync.Mutex
	byFile map[uint64]*cloneQueue
}

type cloneQueue struct {
	gate chan struct{} // has an element during a turn

	// cloneQueues.mu guards the rest.
	callers  int
	turns    uint64 // that have begun
	snapshot []byte // the last one that was taken
	takenIn  uint64 // the number of its turn
}

// cloneTurn is the turn of one caller.
type cloneTurn struct {
	queues *cloneQueues
	queue  *cloneQueue
	file   uint64
}

// enter waits for the caller's turn. recent is a snapshot that was requested after the call, or
// nil.
func (qs *cloneQueues) enter(ctx context.Context, file uint64) (turn cloneTurn, recent []byte, err error) {
	qs.mu.Lock()
	q := qs.byFile[file]
	if q == nil {
		if qs.byFile == nil {
			qs.byFile = map[uint64]*cloneQueue{}
		}
		q = &cloneQueue{gate: make(chan struct{}, 1)}
		qs.byFile[file] = q
	}
	q.callers++
	turn, before := cloneTurn{qs, q, file}, q.turns
	qs.mu.Unlock()
	select {
	case q.gate <- struct{}{}:
	case <-ctx.Done():
		turn.forget()
		return cloneTurn{}, nil, ctx.Err()
	}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if q.turns++; q.takenIn > before {
		recent = q.snapshot
	}
	return turn, recent, nil
}

// leave ends a turn in which a snapshot was taken, or none if that is nil.
func (t cloneTurn) leave(snapshot []byte) {
	if snapshot != nil {
		t.queues.mu.Lock()
		t.queue.snapshot, t.queue.takenIn = snapshot, t.queue.turns
		t.queues.mu.Unlock()
	}
	<-t.queue.gate
	t.forget()
}

func (t cloneTurn) forget() {
	t.queues.mu.Lock()
	defer t.queues.mu.Unlock()
	if t.queue.callers--; t.queue.callers == 0 {
		delete(t.queues.byFile, t.file)
	}
}
