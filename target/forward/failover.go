package forward

import (
	"context"
	"errors"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/rules"
)

// abandonInterval is how often unanswered writes are checked for clients that have left.
const abandonInterval = 100 * time.Millisecond

// Reasons to end a session and begin another.
var (
	errAbandoned = errors.New("a client has abandoned a write that may still be in transit")
	errAnnounce  = errors.New("a client has replaced a connection")
	errOvertaken = errors.New("the front end was silent while others wrote")
	errSilent    = errors.New("the holder was silent for too long")
)

// Join implements block.Shared.
func (h *held) Join(ctx context.Context, c block.Connection) (leave func(), err error) {
	if !h.clients.knows(c.Replaces) {
		h.Resumed()
	}
	leave = h.clients.join(c)
	if err := h.replace(ctx, c.Replaces); err != nil {
		leave()
		return nil, err
	}
	return leave, nil
}

// replace returns when no request of some connections can take effect any more (R20replace).
// Requests do not name their connections, so it ends the sessions whose front ends do not know of
// the replacement. They learn of it with their next welcome.
func (h *held) replace(ctx context.Context, ids names) error {
	if len(ids) == 0 || h.node.cfg.LeftOut.Has(rules.R20replace) {
		return nil
	}
	var ends []chan struct{}
	for _, c := range h.clients.replace(ids) {
		ends = append(ends, c.left)
	}
	_, revision := h.clients.replacements()
	for _, s := range h.list() {
		if s.welcomedBefore(revision) {
			s.abort()
			ends = append(ends, s.drained)
		}
	}
	for _, end := range ends {
		select {
		case <-end:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Join implements block.Shared. While the device forwards, it does not wait: the device sends
// nothing more until a holder has answered a Hello with the replaced connections.
func (d *device) Join(ctx context.Context, c block.Connection) (leave func(), err error) {
	d.mu.Lock()
	h := d.local.Load()
	if h == nil {
		d.unannounced = d.unannounced.with(c.Replaces...)
	}
	d.mu.Unlock()
	if h != nil {
		return h.Join(ctx, c)
	}
	d.clients.replace(c.Replaces)
	retry.Wake(d.wake)
	return d.clients.join(c), nil
}

// doubtClients is called before the device sends any request in a new session or under its own
// lease.
func (d *device) doubtClients(g gap) {
	doubts := !d.node.cfg.LeftOut.Has(rules.R20doubt)
	switch {
	case g == missedWrites && doubts:
		if doubted := d.clients.doubt(anyConnection); len(doubted) > 0 {
			d.log.Warn("other hosts may have written while this one was cut off; remote clients must reconnect")
		}
	case g == missedHolder && doubts && d.hasQueue():
		d.clients.reportHolderFailure()
	case g != noGap:
		d.clients.doubt((*connection).isNamed)
	}
}

// hasQueue reports whether any request waits, which a client could have given up on.
func (d *device) hasQueue() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.queue) > 0
}

// isAbandoned reports whether a request must not be sent (R20abandon).
func (d *device) isAbandoned(r *block.Request) bool {
	return block.Abandoned(r) && !d.node.cfg.LeftOut.Has(rules.R20abandon)
}

// watchAbandoned returns when the session has to be reset, so that TCP does not deliver an
// abandoned write later. That write completes after the next welcome, when the holder has drained
// this session.
func (l *link) watchAbandoned(ctx context.Context) error {
	for {
		select {
		case <-l.busy:
		case <-ctx.Done():
			return ctx.Err()
		}
		if retry.Wait(ctx.Done(), abandonInterval) && l.needsReset() {
			return errAbandoned
		}
	}
}

// needsReset postpones a reset that would fail the compare-and-write of a client that still waits.
func (l *link) needsReset() (abandoned bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.sent) > 0 {
		retry.Wake(l.busy)
	}
	for _, r := range l.sent {
		if l.device.isAbandoned(r.Request) {
			abandoned = true
		} else if r.Op == block.CompareAndWrite {
			return false
		}
	}
	return abandoned
}
