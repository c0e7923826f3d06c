package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pstorage/internal/retry"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/iscsi"
	"pstorage/meta/targetpb"
)

const (
	// maxPause limits how long a command may take across a failure of the owner. Linux adds up to
	// 5 s of fast_io_fail_tmo.
	maxPause = 10 * time.Second

	standbyDown = "target-standby-down"

	// The holder writes the first blocks, and the rival the next one.
	holderBlocks = 3
	rivalBlock   = holderBlocks
	// unallocatedBlock cannot be written while the disks are full.
	unallocatedBlock = 97
)

// ownerFault is a failure of a target's owner, which lasts until san.restore.
type ownerFault struct {
	name      string
	condition string // that reports it; empty: the host works again by itself
	begin     func(x *san, h *targetHost)
}

var ownerFaults = []ownerFault{
	{"crash", standbyDown, func(_ *san, h *targetHost) { h.kill(false) }},
	{"restart", "", func(x *san, h *targetHost) {
		h.kill(false)
		x.need(h.start())
	}},
	{"power cut", standbyDown, func(x *san, h *targetHost) {
		x.part(h.name, x.everybody(), true)
		h.kill(true)
	}},
	{"hang", standbyDown, func(x *san, h *targetHost) { x.net.freeze(h.name, true) }},
	{"hang, and a new leader", standbyDown, func(x *san, h *targetHost) {
		x.net.freeze(h.name, true)
		x.killLeader()
	}},
	{"no metadata servers", standbyDown, func(x *san, h *targetHost) { x.part(h.name, x.metaNames(), true) }},
	{"no back network", standbyDown, func(x *san, h *targetHost) {
		x.part(h.name, x.everybody(), true)
		x.partInitiators(h, false)
	}},
	{"lost replies", standbyDown, func(x *san, h *targetHost) { x.net.isolate(h.name, x.everybody(), false, true, true) }},
	{"no front link", "ha-node-isolated", func(x *san, h *targetHost) {
		h.unplugged.Store(true)
		x.partInitiators(h, true)
	}},
	{"planned move", "", func(x *san, _ *targetHost) { x.trace.logf("admin", "move: %v", x.moveTo("")) }},
}

func (x *san) partInitiators(h *targetHost, on bool) {
	for _, in := range x.initiators {
		x.part(h.name, []string{in.name}, on)
	}
}

// work has the holder rewrite its blocks. It reads each first, which reveals a lost or late write.
func (x *san) work() (stop func()) {
	u := x.holder.newUser(x.lun, x.holder.send)
	for b := range int64(holderBlocks) {
		x.need(u.write(b))
	}
	return x.repeat(func(i int64) {
		began := time.Now()
		x.must(errors.Join(u.read(i%holderBlocks), u.write(i%holderBlocks)))
		if pause := time.Since(began); pause > maxPause {
			x.wrong("I/O has paused for %v", pause)
		} else if pause > time.Second {
			x.trace.logf("script", "I/O has paused for %v", pause)
		}
	})
}

// survive has the owner fail at about the time that the rival, which writes a block, is fenced.
func (x *san) survive(f ownerFault, b int64) {
	rival, old := x.admitRival(), x.owner()
	stop := x.repeat(func(int64) {
		if err := rival.write(b); !errors.Is(err, iscsi.ErrReserved) && (b != unallocatedBlock || !hasSense(err, senseNoSpace)) {
			x.must(err)
		}
	})
	within(x.rand, time.Second, 2*time.Second)
	r, fenced := rand.New(rand.NewPCG(x.rand.Uint64(), 1)), make(chan struct{})
	x.tasks.Go(func() {
		defer close(fenced)
		within(r, 0, []time.Duration{time.Millisecond, 5 * time.Second}[r.IntN(2)])
		x.fence(rival, r.IntN(haNodes))
	})
	within(x.rand, 0, 5*time.Millisecond) // about as long as a PREEMPT takes
	x.trace.logf("script", "fault of %s: %s", x.hosts[old].name, f.name)
	f.begin(x, x.hosts[old])
	if f.condition != "" && x.rand.IntN(4) > 0 {
		x.awaitTakeover(old, f.condition)
	} else {
		within(x.rand, time.Second, 5*time.Second) // it may end during the takeover
	}
	x.restore()
	<-fenced
	stop()
	if err := rival.write(b); !errors.Is(err, iscsi.ErrReserved) {
		x.wrong("a write of the fenced rival returns %v", err)
	}
	x.must(rival.read(b))
	x.checkReservation()
}

func (x *san) awaitTakeover(old int, condition string) {
	x.need(x.await(maxPause, "another host is active", func() string {
		if x.owner() == old {
			return "the former owner still is"
		}
		return ""
	}))
	late := x.holder.newUser(x.lun, x.holder.paths[old].send)
	x.history.fence(late.user.number)
	_ = late.write(0) // the history checks that it has no effect
	if condition == standbyDown {
		x.awaitStatus(condition, x.hosts[old])
	} else {
		x.awaitStatus(condition)
	}
}

func playSAN(t *testing.T, script func(*san)) {
	for _, seed := range seeds(t, 1) {
		playWithoutFindings(t, seed, withSAN(script))
	}
}

func TestALUAHoldsThroughFailuresOfTheOwner(t *testing.T) {
	playSAN(t, func(x *san) {
		defer x.work()()
		for _, i := range x.rand.Perm(len(ownerFaults)) {
			x.survive(ownerFaults[i], rivalBlock)
		}
	})
}

// The rival's write waits for space during each takeover and PREEMPT. It must not take effect when
// there is space again.
func TestALUAHoldsWhileDisksAreFull(t *testing.T) {
	playSAN(t, func(x *san) {
		defer x.work()()
		x.fillToReserve()
		order := x.rand.Perm(len(ownerFaults))
		x.survive(ownerFaults[order[0]], unallocatedBlock)
		checkMask := x.maskLUN()
		for _, i := range order[1:3] {
			x.survive(ownerFaults[i], unallocatedBlock)
			checkMask()
		}
		if err := x.admitRival().write(unallocatedBlock + 1); !hasSense(err, senseNoSpace) {
			x.wrong("a write in the full cluster returns %v", err)
		}
		x.heal()
		time.Sleep(5 * time.Second)
		x.must(x.holder.newUser(x.lun, x.holder.send).read(unallocatedBlock))
		x.must(x.admitRival().write(unallocatedBlock))
	})
}

func TestALUAFollowsInitiatorsOnlyIfNoneReachesTheOwner(t *testing.T) {
	effort.Sequential(t)
	const maxStranded = 35 * time.Second
	playSAN(t, func(x *san) {
		u := x.holder.newUser(x.lun, x.holder.send)
		x.need(u.write(0))
		old, before := x.owner(), x.resource()
		x.part(x.rival.name, []string{x.hosts[old].name, x.hosts[(old+1)%haNodes].name}, true)
		time.Sleep(maxStranded)
		x.awaitStatus("target-no-active-path")
		if r := x.resource(); r.Generation != before.Generation {
			x.wrong("the target has left an initiator that was using it: %v", r)
		}
		x.partInitiators(x.hosts[old], true)
		time.Sleep(maxStranded)
		if r := x.resource(); r.Generation != before.Generation+1 || x.rival.activePath() < 0 {
			x.wrong("the target has not moved once, to the host that both initiators reach: %v", r)
		}
		x.must(u.read(0))
		x.restore()
		x.checkReservation()
	})
}

func TestALUAFencesAWriteThatWaits(t *testing.T) {
	t.Run("for space", func(t *testing.T) {
		playSAN(t, func(x *san) {
			x.must(x.admitRival().write(rivalBlock))
			x.fillToReserve()
			if took := x.fenceWaitingWrite(); took > time.Second {
				x.wrong("the PREEMPT has taken %v", took)
			}
		})
	})
	t.Run("for chunk servers", func(t *testing.T) {
		playSAN(t, func(x *san) {
			x.must(x.admitRival().write(rivalBlock))
			owner := x.hosts[x.owner()]
			for _, c := range x.servers {
				x.net.cut(owner.name, c.name, true)
			}
			x.fenceWaitingWrite()
		})
	})
}

// fenceWaitingWrite relays a PREEMPT while a fault delays a write for longer than the standby host
// waits for a reply. The PREEMPT's repetition must wait for that write too.
func (x *san) fenceWaitingWrite() (took time.Duration) {
	rival, ended := x.admitRival(), make(chan struct{})
	x.tasks.Go(func() {
		defer close(ended)
		_ = rival.write(unallocatedBlock)
	})
	time.Sleep(time.Second)
	began := time.Now()
	defer time.AfterFunc(longOutage, x.heal).Stop()
	x.fence(rival, x.holder.activePath()+1)
	took = time.Since(began)
	if retry.Wait(ended, time.Second) {
		x.wrong("the rival is fenced, but its write is still in progress")
	}
	x.must(x.holder.newUser(x.lun, x.holder.send).read(unallocatedBlock))
	x.heal()
	<-ended
	x.must(rival.read(unallocatedBlock))
	return took
}

// maskLUN limits the LUN to host groups. check has a reader and an outsider try to register.
func (x *san) maskLUN() (check func()) {
	reader, outsider := x.connect(), x.connect()
	x.succeeds(x.admin.SetHostGroup(x.ctx, &targetpb.SetHostGroupRequest{Name: "nodes", Create: true, AddInitiators: []string{x.holder.iqn(), x.rival.iqn()}}))
	x.succeeds(x.admin.SetHostGroup(x.ctx, &targetpb.SetHostGroupRequest{Name: "backup", Create: true, AddInitiators: []string{reader.iqn()}}))
	x.succeeds(x.admin.SetLun(x.ctx, &targetpb.SetLunRequest{Name: sanTarget, Number: sanLUN,
		Mask: &targetpb.LunMask{Groups: []*targetpb.GroupAccess{{Name: "nodes"}, {Name: "backup", ReadOnly: true}}}}))
	refused := func(in *initiator, sense string) {
		cdb, list := registration(holderKey)
		for _, p := range in.paths {
			if _, err := persist(cdb, list, p.send); !hasSense(err, sense) {
				x.wrong("a registration of %s through %s returns %v", in.name, p.to.name, err)
			}
		}
	}
	return func() {
		refused(reader, senseReadOnly)
		refused(outsider, senseNoLUN)
		x.must(reader.newUser(x.lun, reader.send).read(unallocatedBlock))
	}
}

func TestALUAIgnoresDelayedCommands(t *testing.T) {
	playSAN(t, func(x *san) {
		x.delayWrite()
		x.delayRegistration(func(c *conn) { c.out.slow(3 * time.Second) })
		x.delayRegistration(func(c *conn) { c.in.slow(longOutage) })
		x.delayRegistration(func(c *conn) {
			c.out.slow(4 * time.Second)
			c.in.reset()
		})
		x.delayRegistration(func(c *conn) {
			c.out.slow(time.Second)
			c.in.reset()
		})
		standby := x.hosts[x.standby()]
		x.part(standby.name, []string{x.hosts[x.owner()].name}, true)
		x.awaitStatus(standbyDown, standby)
		x.restore()
	})
}

// delayWrite has an abandoned write reach a standby host after that has become the owner
// (ALUAproof).
func (x *san) delayWrite() {
	p := x.holder.paths[x.standby()]
	u := x.holder.newUser(x.lun, x.holder.send)
	late := x.holder.newUser(x.lun, func(cdb, out []byte) ([]byte, error) {
		for range 4 { // the first ones get unit attentions
			x.succeeds(p.session.(*iscsi.Session).Command(sanLUN, cdb, out, 0))
		}
		return nil, errNoPath
	})
	p.mu.Lock()
	x.net.cut(x.holder.name, p.to.name, true)
	_ = late.write(0)
	x.history.fence(late.user.number)
	x.must(errors.Join(u.write(0), x.moveTo(p.to.name)))
	time.Sleep(time.Second)
	p.mu.Unlock()
	x.restore()
	x.must(u.read(0))
}

// delayRegistration disturbs a relayed registration. Once the initiator has any status for it, the
// keys must not change (ALUAexpire, ALUAwait).
func (x *san) delayRegistration(fault func(*conn)) {
	x.admitRival()
	p := x.rival.paths[x.standby()]
	p.to.onRelay.Store(&fault)
	x.rivalKey++
	_, err := p.send(registration(x.rivalKey))
	before := x.keys(x.holder.send)
	if p.to.onRelay.Load() != nil {
		x.need(errors.New("the registration was not relayed"))
	}
	time.Sleep(5 * time.Second)
	if after := x.keys(x.holder.send); !slices.Equal(before, after) || !errors.Is(err, iscsi.ErrBusy) && !slices.Contains(after, x.rivalKey) {
		x.wrong("the registration of key %d returns %v; the keys are %v, and later %v", x.rivalKey, err, before, after)
	}
}
