package snapshots

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// stream carries orders to a holder.
type stream struct {
	wake  chan struct{} // there may be more to send
	ended chan struct{} // closed when a newer stream of the client replaces this one
}

// want is a request that a file's holder close the file.
type want struct {
	client []byte
	file   uint64
}

// Hold notes that a holder holds its writes back, and answers when the request is decided.
func (e *Engine) Hold(ctx context.Context, in *metapb.HoldRequest) (*metapb.HoldReply, error) {
	if r, i := e.hold(in); r != nil {
		select {
		case <-r.decided:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if r.taken != nil {
			return &metapb.HoldReply{Taken: true, Layers: r.taken.Files[i].Node.Layers}, nil
		}
	}
	return e.answer(ctx, in)
}

// hold finds the request under way for which the client holds a file's writes back.
func (e *Engine) hold(in *metapb.HoldRequest) (*request, int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	r := e.requests[string(in.Request)]
	if r == nil {
		return nil, 0
	}
	for i, f := range r.command.Files {
		if f.File != in.File || f.Epoch != in.Epoch || !bytes.Equal(f.Client, in.Client.GetId()) {
			continue
		}
		if !r.held[i] {
			f.Pending, f.Length = in.Late, in.Length
			r.markHeld(i)
		}
		return r, i
	}
	return nil, 0
}

// answer finds out from the state whether the snapshots of a request were taken that is not under
// way here.
func (e *Engine) answer(ctx context.Context, in *metapb.HoldRequest) (*metapb.HoldReply, error) {
	if err := e.state.Barrier(ctx); err != nil {
		return nil, err
	}
	out := &metapb.HoldReply{}
	err := e.state.View(func(v *fsm.View) error {
		f, err := v.File(in.File)
		if err != nil {
			return err
		}
		if h := f.Node.Holder; h == nil || f.Node.Epoch != in.Epoch || !bytes.Equal(h.Id, in.Client.GetId()) {
			return fmt.Errorf("%s: epoch %d: %w", f.Path, in.Epoch, fsm.ErrNotHolder)
		}
		out.Layers = f.Node.Layers
		if len(in.Request) == fsm.SnapshotIDSize+nonceSize {
			out.Taken = v.Took(in.Request[:fsm.SnapshotIDSize]) // of the first file: all were taken, or none
		}
		return nil
	})
	return out, err
}

// Orders sends a client its orders, until ctx ends or the server stops leading: which files to hold
// writes back for, to flatten, and to close.
func (e *Engine) Orders(ctx context.Context, client *metapb.Client, send func(*metapb.Order) error) error {
	s, err := e.enter(string(client.GetId()))
	if err != nil {
		return err
	}
	defer e.leave(string(client.GetId()), s)
	sent, flattening, asked := map[string]bool{}, map[uint64]bool{}, map[*want]bool{}
	for {
		var orders, more []*metapb.Order
		orders, sent = e.orders(client.GetId(), sent)
		if more, flattening, err = e.flattening(client.GetId(), flattening); err != nil {
			return err
		}
		if o := e.release(client.GetId(), asked); len(o.Release) > 0 {
			more = append(more, o)
		}
		for _, o := range append(orders, more...) {
			if err := send(o); err != nil {
				return err
			}
		}
		select {
		case <-s.wake:
		case <-s.ended:
			return fmt.Errorf("a newer stream of the client has replaced this one: %w", fsm.ErrInvalid)
		case <-ctx.Done():
			return ctx.Err()
		case <-e.alive.Done():
			return ErrEnded
		}
	}
}

func (e *Engine) enter(client string) (*stream, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	own := e.streams[client]
	if len(own) >= maxStreamsOf {
		close(own[0].ended)
		own = slices.Clone(own[1:])
		e.count--
	}
	if e.count >= maxStreams {
		return nil, fmt.Errorf("%d order streams: %w", e.count, ErrBusy)
	}
	s := &stream{wake: make(chan struct{}, 1), ended: make(chan struct{})}
	e.streams[client] = append(own, s)
	e.count++
	return s, nil
}

func (e *Engine) leave(client string, s *stream) {
	e.mu.Lock()
	defer e.mu.Unlock()
	i := slices.Index(e.streams[client], s)
	if i < 0 {
		return
	}
	e.count--
	if e.streams[client] = slices.Delete(e.streams[client], i, i+1); len(e.streams[client]) == 0 {
		delete(e.streams, client)
	}
}

// wake makes the streams of a request's holders look for new orders. The caller holds mu.
func (e *Engine) wake(r *request) {
	for _, f := range r.command.Files {
		e.wakeOne(f.Client)
	}
}

func (e *Engine) wakeOne(client []byte) {
	for _, s := range e.streams[string(client)] {
		retry.Wake(s.wake)
	}
}

// Wake makes a client's streams look for new orders.
func (e *Engine) Wake(client []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.wakeOne(client)
}

// Release asks the holder of a file to close it if it has no users. The request stands until the
// caller calls end.
func (e *Engine) Release(client []byte, file uint64) (end func()) {
	w := &want{client, file}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.wants[w] = true
	e.wakeOne(client)
	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.wants, w)
	}
}

// release returns an order to close those of a client's files that others wait for. asked has the
// requests that the stream has sent before.
func (e *Engine) release(client []byte, asked map[*want]bool) *metapb.Order {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(asked, func(w *want, _ bool) bool { return !e.wants[w] })
	o := &metapb.Order{}
	for w := range e.wants {
		if bytes.Equal(w.client, client) && !asked[w] {
			asked[w] = true
			o.Release = append(o.Release, w.file)
		}
	}
	slices.Sort(o.Release)
	return o
}

// flattening returns orders for the clones that a client has to flatten, and for those that it has
// to stop flattening. told has the files that the stream has sent before.
func (e *Engine) flattening(client []byte, told map[uint64]bool) (out []*metapb.Order, now map[uint64]bool, err error) {
	begin, end := &metapb.Order{Flatten: true}, &metapb.Order{Flatten: true, Cancel: true}
	now = map[uint64]bool{}
	err = e.state.View(func(v *fsm.View) error {
		v.Flattening(func(file uint64, n *fsmpb.Node) bool {
			if !bytes.Equal(n.GetHolder().GetId(), client) {
				return true
			}
			if now[file] = true; !told[file] {
				begin.Files = append(begin.Files, file)
			}
			return true
		})
		return nil
	})
	for file := range told {
		if !now[file] {
			end.Files = append(end.Files, file)
		}
	}
	for _, o := range []*metapb.Order{begin, end} {
		if slices.Sort(o.Files); len(o.Files) > 0 {
			out = append(out, o)
		}
	}
	return out, now, err
}

// orders returns a client's orders that were not sent yet, and the ids of all requests that concern
// it.
func (e *Engine) orders(client []byte, sent map[string]bool) (out []*metapb.Order, all map[string]bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	all = map[string]bool{}
	for _, r := range e.requests {
		o := &metapb.Order{Request: []byte(r.id), Late: r.late}
		for _, f := range r.command.Files {
			if bytes.Equal(f.Client, client) {
				o.Files = append(o.Files, f.File)
			}
		}
		if len(o.Files) == 0 {
			continue
		}
		if all[r.id] = true; !sent[r.id] {
			out = append(out, o)
		}
	}
	return out, all
}
