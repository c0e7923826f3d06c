package forward

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/meta/rules"
	"pstorage/target/forward/forwardpb"
)

// Reasons to refuse a session.
var (
	errVersion  = errors.New("the front ends use different protocol versions; upgrade the older one")
	errNotHeld  = errors.New("this front end does not hold that lease")
	errDetached = errors.New("the host was detached")
	errReplaced = errors.New("a newer session has begun")
)

// held is a volume whose lease this node holds, with the sessions that forward to it. Sessions do
// not keep it open.
type held struct {
	*blockstore.Volume
	node     *Node
	readOnly bool
	clients  *clients
	since    time.Time
	writes   atomic.Uint64 // rises with the writes of all front ends

	mu       sync.Mutex
	closing  bool
	sessions []*session       // until they have stopped and have no request in flight
	peers    map[string]*peer // by client ID
}

// hold makes a volume available to other front ends.
func (n *Node) hold(v *blockstore.Volume, cs *clients) *held {
	h := &held{Volume: v, node: n, readOnly: n.isReadOnly(v.Info()), clients: cs, since: time.Now(), peers: map[string]*peer{}}
	n.mu.Lock()
	n.held[v.Info().Id] = h
	n.mu.Unlock()
	v.OnSharing(h.update)
	v.OnLoss(h.reportLoss)
	h.update()
	return h
}

// Forwarding implements Device.
func (h *held) Forwarding() bool { return false }

// UsedElsewhere implements Device.
func (h *held) UsedElsewhere() bool { return len(h.list()) > 0 }

// Submit implements block.Device for the clients of this front end.
func (h *held) Submit(batch []*block.Request) {
	if slices.ContainsFunc(batch, block.Modifies) {
		h.writes.Add(1)
	}
	h.Volume.Submit(batch)
}

// ReadOnly implements Device.
func (h *held) ReadOnly() bool { return h.readOnly }

func (h *held) list() []*session {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.sessions)
}

func (h *held) reportLoss() {
	for _, s := range h.list() {
		s.reportLoss()
	}
}

// isFenced reports whether the host of a session was detached after its users opened the volume.
func (h *held) isFenced(hello *forwardpb.Hello) bool {
	return attachmentOf(h.Info().Sharing, hello.Host, hello.HostId).GetFenced() > hello.Since
}

// update ends the sessions that may not continue, and confirms the attachments once those have
// drained (R19drain). It reads the revision first: a session that is added later is checked against
// that one or a newer one.
func (h *held) update() {
	sharing, dead := h.Info().Sharing, h.LeaseLost()
	if sharing.GetForwarded() && !dead {
		h.node.listen()
	}
	drained := true
	for _, s := range h.list() {
		if dead || h.isFenced(s.hello) {
			drained = false
			s.abort()
		}
	}
	if drained {
		h.ConfirmAttachments(sharing.GetRevision())
	}
}

// add admits a session, and returns the earlier ones of the same client.
func (h *held) add(s *session) (older []*session, err error) {
	_, epoch, client := h.Lease()
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.closing || epoch != s.hello.Epoch || uuid.UUID(client).String() != s.hello.Holder:
		return nil, errNotHeld
	case h.isFenced(s.hello):
		return nil, errDetached
	}
	for _, o := range h.sessions {
		if string(o.hello.Client) != string(s.hello.Client) || h.node.cfg.LeftOut.Has(rules.R20session) {
			continue
		}
		if cmp.Or(cmp.Compare(o.hello.Incarnation, s.hello.Incarnation), cmp.Compare(o.hello.Attempt, s.hello.Attempt)) >= 0 {
			return nil, errReplaced
		}
		older = append(older, o)
	}
	s.record = cmp.Or(h.peers[string(s.hello.Client)], &peer{writes: &h.writes, lastHeard: h.since})
	h.peers[string(s.hello.Client)] = s.record
	h.sessions = append(h.sessions, s)
	return older, nil
}

// remove forgets a session that has drained.
func (h *held) remove(s *session) {
	h.mu.Lock()
	h.sessions = slices.DeleteFunc(h.sessions, func(o *session) bool { return o == s })
	h.mu.Unlock()
	h.update()
}

// Close implements block.Device. It ends the sessions only after the lease is free, so that the
// other front ends get it at their first attempt.
func (h *held) Close() error {
	h.mu.Lock()
	h.closing = true
	sessions := slices.Clone(h.sessions)
	h.mu.Unlock()
	for _, s := range sessions {
		s.stop()
	}
	err := h.Volume.Close() // completes the forwarded requests first (R20close)
	for _, s := range sessions {
		s.sayGoodbye()
	}
	n := h.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if file := h.Info().Id; n.held[file] == h {
		delete(n.held, file)
	}
	return err
}
