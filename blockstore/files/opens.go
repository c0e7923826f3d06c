package files

import (
	"context"
	"slices"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// renewInterval is how often the leader is reminded of the open files.
	renewInterval = time.Second
	// renewBatch is the number of files in one reminder.
	renewBatch = 4096
)

// opens tells the leading metadata server which files are open here. The leader forgets what is not
// renewed, so a message that is lost only delays other hosts.
type opens struct {
	c       *Client
	wake    chan struct{} // holds one: a state has changed
	sending rwLock        // held from taking states until they are sent, so that closeAll waits for that

	mu       sync.Mutex
	sequence uint64
	states   map[ID]*metapb.OpenState // not modified once stored
	changed  map[ID]bool              // to be sent at once
	running  bool                     // the loop, which ends with the last state
}

func newOpens(c *Client) *opens {
	return &opens{c: c, sending: newRWLock(), wake: make(chan struct{}, 1), states: map[ID]*metapb.OpenState{}, changed: map[ID]bool{}}
}

// next returns a state that supersedes all earlier ones, without storing it.
func (o *opens) next(id ID, mode metapb.OpenState_Mode) *metapb.OpenState {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sequence++
	return &metapb.OpenState{Id: uint64(id), Mode: mode, Sequence: o.sequence}
}

// set stores the state of a file. urgent: other hosts may be waiting for it. Client.mu is held.
func (o *opens) set(state *metapb.OpenState, urgent bool) {
	id := ID(state.Id)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.states[id] = state
	if urgent {
		o.changed[id] = true
		o.wakeLoop()
	}
	if !o.running {
		o.running = true
		go o.loop()
	}
}

func (o *opens) wakeLoop() {
	retry.Wake(o.wake)
}

// reading returns a state that registers a file as open, and does not supersede a claim to write
// it.
func (o *opens) reading(id ID) *metapb.OpenState {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s := o.states[id]; s.GetMode() == metapb.OpenState_READ {
		return s
	}
	return &metapb.OpenState{Id: uint64(id), Mode: metapb.OpenState_READ}
}

func (o *opens) loop() {
	tick := time.NewTicker(renewInterval)
	defer tick.Stop()
	for more := true; more; {
		all := false
		select {
		case <-o.c.alive.Done():
			return
		case <-o.wake:
		case <-tick.C:
			all = true
		}
		var states []*metapb.OpenState
		o.sending.Lock()
		states, more = o.take(all)
		o.send(states)
		o.sending.Unlock()
	}
}

// take returns the changed states, or all, and forgets those of closed files. more: some are
// left, and the loop must continue.
func (o *opens) take(all bool) (states []*metapb.OpenState, more bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if all {
		for id := range o.states {
			o.changed[id] = true
		}
	}
	for id := range o.changed {
		s := o.states[id]
		if states = append(states, s); s.Mode == metapb.OpenState_CLOSED {
			delete(o.states, id)
		}
	}
	clear(o.changed)
	o.running = len(o.states) > 0
	return states, o.running
}

func (o *opens) send(states []*metapb.OpenState) {
	ctx, cancel := context.WithTimeout(o.c.alive, renewInterval)
	defer cancel()
	for batch := range slices.Chunk(states, renewBatch) {
		if _, err := o.c.cfg.Meta.RenewOpens(ctx, &metapb.RenewOpensRequest{Client: o.c.me, States: batch}); err != nil {
			o.c.cfg.Logger.Debug("cannot report open files", "error", err)
		}
	}
}

// closeAll reports all files as closed. The process may end afterwards.
func (o *opens) closeAll() {
	o.sending.Lock()
	defer o.sending.Unlock()
	o.mu.Lock()
	var states []*metapb.OpenState
	for id := range o.states {
		o.sequence++
		states = append(states, &metapb.OpenState{Id: uint64(id), Mode: metapb.OpenState_CLOSED, Sequence: o.sequence})
	}
	clear(o.states)
	clear(o.changed)
	o.mu.Unlock()
	o.wakeLoop()
	o.send(states)
}
