package ha

import (
	"context"
	"testing"
	"testing/synctest"

	"pstorage/meta/hapb"
)

func TestANodeThatAttendsBeforeTheFirstRoundStaysJoined(t *testing.T) {
	inLab(t, func(l *lab) {
		node, s := l.boxes["a"], l.now()
		node.end()
		synctest.Wait()
		s.mu.Lock()
		s.nodes, s.wake = nil, nil // the engine has read nothing, and does not run yet
		s.mu.Unlock()

		ctx, cancel := context.WithCancel(l.t.Context())
		defer cancel()
		p := &pipe{ctx, make(chan *hapb.FromNode, 1), make(chan *hapb.ToNode)}
		node.set(func() { p.up <- node.message(1) })
		l.running.Go(func() { _ = s.Attend(p) })
		if orders := (<-p.down).GetOrders(); !orders.GetJoined() {
			l.t.Errorf("the first orders are %v", orders)
		}
	})
}
