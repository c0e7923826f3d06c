package nbd

import (
	"context"
	"net"
	"slices"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

// Join implements block.Shared.
func (h *handle) Join(ctx context.Context, c block.Connection) (func(), error) {
	return block.Join(ctx, h.Device, c)
}

func TestWritesBeforeADisconnectSurviveAReplyThatCannotBeSent(t *testing.T) {
	g := newHeldDevice(block.NewMemory(1 << 20))
	_, path := start(t, newShelf().add("demo", g, false), Limits{})
	nc, _, err := Dial(t.Context(), "unix:"+path, "demo", Session{})
	if err != nil {
		t.Fatal(err)
	}
	p := &peer{t, nc}
	for cookie := range uint64(2) {
		p.request(header{cmd: cmdWrite, cookie: cookie, length: 512}, make([]byte, 512))
	}
	p.request(header{cmd: cmdDisc}, nil)
	nc.Close()
	g.await(2)
	writes := g.take(false)
	c := writes[1].Done.(*conn)
	defer g.finish(writes[1:], nil)
	await(t, "the server has read everything", c.ending.Load)
	g.finish(writes[:1], nil)
	await(t, "the server has tried to reply", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.inflight == 1 && len(c.queue) == 0 && !c.sending
	})
	if block.Abandoned(writes[1]) || block.Hurried(writes[1]) {
		t.Error("the second write may be dropped, or may skip a limit")
	}
}

func TestAWriteIsAbandonedWhenItsClientMayHaveFailedOver(t *testing.T) {
	for name, x := range map[string]struct {
		as                                     Session
		disconnects, closes, doubted, abandons bool
	}{
		"the client closes":           {closes: true, abandons: true},
		"the client disconnects":      {disconnects: true, closes: true},
		"it disconnects during a gap": {disconnects: true, closes: true, doubted: true, abandons: true},
		"a local client waits":        {doubted: true},
		"a mapped device waits":       {as: Session{Identity: Identity{2}, Replaces: []Identity{{1}}}, doubted: true, abandons: true},
	} {
		t.Run(name, func(t *testing.T) {
			d := blocktest.NewShared(block.NewMemory(1 << 20))
			_, path := start(t, newShelf().add("demo", d, false), Limits{})
			nc, _, err := Dial(t.Context(), "unix:"+path, "demo", x.as)
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			p, joined := &peer{t, nc}, <-d.Joined
			same := func(a block.ConnectionID, b Identity) bool { return Identity(a) == b }
			if !same(joined.ID, x.as.Identity) || !slices.EqualFunc(joined.Replaces, x.as.Replaces, same) {
				t.Errorf("the connection joins as %v, replacing %v", joined.ID, joined.Replaces)
			}
			p.request(header{cmd: cmdWrite, length: 512}, make([]byte, 512))
			r := <-d.Writes
			defer block.CompleteAll([]*block.Request{r})
			if x.disconnects {
				p.request(header{cmd: cmdDisc}, nil)
			}
			if x.closes {
				nc.Close()
				await(t, "the server has read everything", func() bool { return r.Done.(*conn).ending.Load() })
			}
			if x.doubted {
				joined.Doubt()
			}
			if got := block.Abandoned(r); got != x.abandons {
				t.Errorf("abandoned: %v, want %v", got, x.abandons)
			}
			if got := block.Hurried(r); x.closes && got != x.abandons { // only a write that is not executed may skip a limit
				t.Errorf("hurried: %v, want %v", got, x.abandons)
			}
			if r.Done.(*conn).interrupt(); !block.Hurried(r) {
				t.Error("the write is not hurried when the server ends the connection")
			}
		})
	}
}

func TestDoubtEndsARemoteConnectionOnlyIfItHasWritten(t *testing.T) {
	for op, ends := range map[block.Op]bool{block.Read: false, block.Discard: true} {
		c := reelConn(t, newMemoryLink(nil), block.NewMemory(1<<20), features{})
		c.nc, _ = net.Pipe()
		c.presence.noteBatch([]*block.Request{{Op: op}})
		if c.doubt(); c.broken != ends {
			t.Errorf("after operation %d, the connection has ended: %v", op, c.broken)
		}
	}
}

func TestAFailedHolderEndsOnlyConnectionsThatReconnect(t *testing.T) {
	c := reelConn(t, newMemoryLink(nil), block.NewMemory(1<<20), features{})
	c.nc, _ = net.Pipe()
	c.presence.noteBatch([]*block.Request{{Op: block.Write}})
	c.describe(block.ConnectionID{}, nil).HolderFailed()
	if doubted := c.presence.doubted.Load(); c.broken || !doubted {
		t.Errorf("a remote writer has ended: %v, want false; is checked for a close: %v, want true", c.broken, doubted)
	}
	if c.named = true; c.describe(block.ConnectionID{1}, nil).HolderFailed != nil {
		t.Error("a mapped device is exempt from doubt")
	}
}
