package blockstore

import (
	"pstorage/cs/wire"
	"pstorage/meta/rules"
)

// fenceServers sends this volume's epoch to every server that can be reached and is not fenced yet
// (R5), with one round trip each. The servers answer with their open chunks, whose replicas may
// differ.
func (v *Volume) fenceServers() {
	x := &exchange{}
	for _, vs := range v.allServers() {
		if vs.fenced.Load() || !vs.link.is(linkUp) {
			continue
		}
		if v.opt.leftOut.Has(rules.R5fence) {
			vs.fenced.Store(true)
			continue
		}
		x.add(v, vs, wire.Call{Op: wire.OpFence})
	}
	for len(x.calls) > 0 {
		x.run(v)
		rest := &exchange{}
		for _, c := range x.calls {
			if c.Err != nil {
				continue
			}
			if next, more := v.fenceAnswer(c); more {
				rest.add(v, c.vs, wire.Call{Op: wire.OpFence, Offset: next})
			}
		}
		x = rest
	}
	v.clearFence()
}

// fenceAnswer handles a server's answer. more: the server has further open chunks, from next on.
func (v *Volume) fenceAnswer(c *call) (next uint32, more bool) {
	switch c.Status {
	case wire.OK:
		last, err := v.noteOpenChunks(c.Reply)
		switch {
		case err != nil:
			v.log.Error("invalid list of open chunks", "server", c.vs.id, "error", err)
			c.vs.markFailed(dropReason{why: "its list of open chunks is unreadable"})
		case c.Aux0 > 0 && last < c.Offset:
			c.vs.markFailed(dropReason{why: "its list of open chunks does not advance"})
		case c.Aux0 > 0: // the list does not fit into one answer
			return last + 1, true
		default:
			c.vs.refusedSince = 0
			c.vs.fenced.Store(true)
		}
	case wire.StaleEpoch:
		v.loseLease("a newer lease holder has fenced a chunk server")
	case wire.NotAdmitted, wire.SessionOver, wire.Unverified:
		v.notAdmitted(c.vs)
	default:
		c.vs.markFailed(dropReason{why: "fence: " + c.Status.String()})
	}
	return 0, false
}

// notAdmitted notes that a server has not been admitted by the metadata servers yet. The client
// waits a little for a server that has just started, and then has it dropped from chunks with
// another good replica (reasonToDrop). For the other chunks it goes on waiting, as nothing has
// failed there.
func (v *Volume) notAdmitted(vs *volumeServer) {
	if vs.refusedSince == 0 {
		vs.refusedSince = v.c.now()
	}
}

// noteOpenChunks handles a part of a server's list of open chunks, which is in ascending order, and
// returns its last. A chunk that this holder uses, or has reconciled, needs nothing: only its own
// writes or a rebuild can have opened it since.
func (v *Volume) noteOpenChunks(reply []byte) (last uint32, err error) {
	open, err := wire.DecodeChunkVersions(reply)
	if err != nil {
		return 0, err
	}
	for _, e := range open {
		last = max(last, e.Index)
		ch := v.table.find(e.Index)
		if ch == nil {
			continue // the server's replica is not a member
		}
		ch.mu.Lock()
		if !ch.opened && !v.reconciled.Load() && ch.version != 0 && !v.opt.leftOut.Has(rules.R5reconcile) {
			ch.whole = true
			v.need(ch, needReconcile)
		}
		ch.mu.Unlock()
	}
	return last, nil
}

// clearFence resumes the chunks whose members are all fenced.
func (v *Volume) clearFence() {
	for _, ch := range v.chunksInRepair() {
		ch.mu.Lock()
		if ch.needs&needFence != 0 {
			all := true
			ch.members(func(vs *volumeServer) { all = all && vs.fenced.Load() })
			if all || v.opt.leftOut.Has(rules.R5perchunk) {
				ch.needs &^= needFence
			}
		}
		ch.mu.Unlock()
	}
}
