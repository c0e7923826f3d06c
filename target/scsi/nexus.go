package scsi

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/target/internal/reservation"
)

// maxAttentions is how many different unit attentions a nexus keeps. This device has no more to
// establish.
const maxAttentions = 12

// Port names the two ends of a nexus.
type Port struct {
	Initiator string // name of the initiator port, the same after each login
	Target    string // the target's name
	Tag       uint16 // of the target port group, and relative identifier of its port; 0: 1
	LUN       uint64 // the LU's number at the target, in the eight-byte form
	// LUNs returns all LUNs of the target; nil: LUN alone.
	LUNs func() []uint64
	// ReadOnly refuses every command that writes, even if the LU is writable.
	ReadOnly bool
	// Observer refuses the commands that restrict other initiators: reservations and MODE SELECT.
	Observer bool
	// Account is the one that the initiator has authenticated with. If Private is set, EXTENDED COPY
	// uses the nexus only for a command that has the same account.
	Account string
	Private bool
	// Mistaken reports whether the initiator takes the LU for an earlier disk; nil: never. The
	// transport refuses its commands then, and EXTENDED COPY does not use the nexus.
	Mistaken func() bool
	// Groups are the target's port groups; nil: one.
	Groups PortGroups
}

// id names the nexus in reservations.
func (p *Port) id() reservation.ID { return reservation.ID{Initiator: p.Initiator, Port: p.Tag} }

// Nexus is an I_T_L nexus: the state that an LU keeps for one initiator port.
type Nexus struct {
	lu    *LU
	port  Port
	abort func(done func()) // aborts the nexus's tasks in the transport

	expires time.Time // of the relayed command that the nexus exists for; zero: there is none

	prevent bool   // guarded by LU.mu: PREVENT ALLOW MEDIUM REMOVAL
	leaving bool   // guarded by LU.mu
	copies  copies // recent EXTENDED COPY commands

	access     atomic.Uint32 // AccessState of its port group, and predecessorLeaving
	pending    atomic.Bool   // there is a unit attention
	mu         sync.Mutex
	attentions []code
}

// Attach makes a nexus. It begins with the unit attention POWER ON, RESET, OR BUS DEVICE RESET
// OCCURRED, and if space runs low, with that of the threshold. abort aborts all tasks of the nexus
// and then calls done, without waiting itself.
func (u *LU) Attach(p Port, abort func(done func())) *Nexus {
	if p.Tag == 0 {
		p.Tag = 1
	}
	n := &Nexus{lu: u, port: p, abort: abort}
	n.attention(ascPowerOn)
	u.mu.Lock()
	defer u.mu.Unlock()
	n.updateAccess(n.groups().Groups())
	u.nexuses[n] = struct{}{}
	u.holdBackSuccessors(&n.port)
	if u.spaceState.reached {
		n.attention(ascThreshold)
	}
	return n
}

// Detach ends the nexus. The initiator loses what it held through it, except persistent
// reservations.
func (n *Nexus) Detach() {
	u := n.lu
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.nexuses, n)
	u.holdBackSuccessors(&n.port)
	if u.holder == n {
		u.holder = nil
		u.set(reserved, u.pr.active())
	}
}

func (n *Nexus) attention(c code) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.attentions) < maxAttentions && !slices.Contains(n.attentions, c) {
		n.attentions = append(n.attentions, c)
		n.pending.Store(true)
	}
}

// clearAttention removes a unit attention that the initiator does not need any more.
func (n *Nexus) clearAttention(c code) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.attentions = slices.DeleteFunc(n.attentions, func(x code) bool { return x == c })
	n.pending.Store(len(n.attentions) > 0)
}

// LUNsChanged tells the initiator that the target's logical units have changed.
func (n *Nexus) LUNsChanged() { n.attention(ascLUNsChanged) }

// LUNsReported removes the unit attention of LUNsChanged: the initiator has seen the new list of
// LUNs.
func (n *Nexus) LUNsReported() {
	if n.pending.Load() {
		n.clearAttention(ascLUNsChanged)
	}
}

// AccessChanged tells the initiator that the states of the port groups have changed.
func (n *Nexus) AccessChanged() {
	n.lu.mu.Lock()
	defer n.lu.mu.Unlock()
	n.updateAccess(n.groups().Groups())
	n.attention(ascAccessChanged)
}

// Demoted makes a new standby nexus report a changed access state in place of the reset, which the
// active paths report. fence_scsi fails if a path has two unit attentions.
func (n *Nexus) Demoted() {
	n.clearAttention(ascPowerOn)
	n.attention(ascAccessChanged)
}

// BecameReady tells the initiator that the logical unit now has a size. It may have asked in vain
// before.
func (n *Nexus) BecameReady() { n.attention(ascCapacityChanged) }

func (n *Nexus) groups() PortGroups {
	if n.port.Groups == nil {
		return singleGroup{}
	}
	return n.port.Groups
}

func (n *Nexus) luns() []uint64 {
	if n.port.LUNs == nil {
		return []uint64{n.port.LUN}
	}
	return n.port.LUNs()
}

// takeAttention removes and returns the oldest unit attention.
func (n *Nexus) takeAttention() (c code, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.attentions) == 0 {
		return 0, false
	}
	c = n.attentions[0]
	n.attentions = n.attentions[1:]
	n.pending.Store(len(n.attentions) > 0)
	return c, true
}

// Prepare decodes and validates the command. If the command fails, t.Status says so. The transport
// then receives and drops the unsolicited data of the initiator, and answers.
func (n *Nexus) Prepare(t *Task) {
	t.nexus, t.lu = n, n.lu
	cmd, known := find(&t.CDB)
	if cmd != nil && !cmd.offeredBy(n.lu) {
		cmd, known = nil, false
	}
	if cmd == nil || t.CDBLen < len(cmd.usage) {
		t.unsupported(known)
		return
	}
	t.cmd = cmd
	if n.check(t, cmd) {
		cmd.prepare(t)
	}
	if t.failed() {
		t.OutLen, t.BufLen = 0, 0
	}
}

func (t *Task) unsupported(known bool) {
	if known {
		t.badField(1)
		return
	}
	t.fail(keyIllegal, ascInvalidOpcode)
	t.sense.field = 0
}

// check refuses a command before its CDB's fields are read: for a unit attention, or because admits
// refuses it.
func (n *Nexus) check(t *Task, cmd *command) bool {
	u := n.lu
	u.capacity() // a changed one is a unit attention, whatever the command
	if u.has(reserved) {
		u.endUnenforceable()
	}
	if n.pending.Load() && cmd.traits&anyTime == 0 {
		if c, ok := n.takeAttention(); ok {
			t.Status, t.sense, t.InLen = CheckCondition, attentionSense(c), 0
			return false
		}
	}
	return n.admits(t, cmd)
}

// admits refuses a command for the access state, a reservation, the medium or write protection.
func (n *Nexus) admits(t *Task, cmd *command) bool {
	u := n.lu
	flags := u.flags.Load()
	switch access := n.access.Load(); {
	case access&predecessorLeaving != 0 && cmd.traits&allowedWhileHeldBack != allowedWhileHeldBack:
		t.Status = Busy
	case access != uint32(ActiveOptimized) && t.unreachable(AccessState(access), cmd.traits):
	case flags&reserved != 0 && (cmd.unreserved == nil || !cmd.unreserved(t)) && u.conflicts(n, cmd):
		t.Status = ReservationConflict
	case flags&sanitizing != 0 && cmd.traits&anyTime == 0:
		t.Status, t.sense = CheckCondition, u.sanitizingSense()
	case flags&sanitizeFailed != 0 && cmd.traits&medium != 0 && cmd.op != opSanitize:
		t.fail(keyMedium, ascSanitizeFailed)
	case cmd.traits&medium != 0 && flags&ejected != 0:
		t.fail(keyNotReady, ascNoMedium)
	case cmd.traits&writes != 0 && (flags&readOnly != 0 || n.port.ReadOnly), n.port.Observer && cmd.restrictsOthers():
		t.fail(keyDataProtect, ascWriteProtected)
	case cmd.traits&writes != 0 && flags&softProtect != 0:
		t.fail(keyDataProtect, ascSoftwareWriteProtect)
	}
	return !t.failed()
}

// Verdict says who continues a task after Start.
type Verdict uint8

const (
	// Done: nobody; the task has its status.
	Done Verdict = iota
	// Submit: the transport, which submits t.Req.
	Submit
	// Pending: the LU, which completes t.Req later. It may have done so already, so the transport must
	// not look at the task until it gets the completion.
	Pending
)

// Start executes a prepared task whose data-out is in its buffer.
func (t *Task) Start() Verdict {
	if t.failed() || t.cmd == nil {
		return Done
	}
	if t.lu.owner != nil && t.isRelayed() {
		go t.relay()
		return Pending
	}
	blocks := t.cmd.traits&mayBlock != 0
	if t.cmd.traits&writes != 0 && t.cmd.op != opSanitize && !t.beginWriting(t.lu) {
		return Done
	}
	switch {
	case t.cmd.start(t):
		t.releaseDevices()
		return Done
	case blocks:
		return Pending
	}
	return Submit
}

// Step takes the completion of t.Req. It returns true when the task is done; otherwise the LU
// continues the task.
func (t *Task) Step() bool {
	if !t.advance() {
		t.lu.continuing.add(t)
		return false
	}
	t.releaseDevices()
	return true
}

// FinishCleared takes the completion of t.Req of a task that another initiator has cleared. It
// returns true if the command had ended nevertheless; the task then has its status. An initiator
// can send the others again, even those that were partly done. It could not repeat a COMPARE AND
// WRITE that was done.
func (t *Task) FinishCleared() bool {
	if t.cmd.traits&mayBlock != 0 && t.lu.owner == nil || t.copy != nil || !t.advance() {
		return false
	}
	t.releaseDevices()
	return true
}

func (t *Task) advance() (done bool) {
	switch {
	case t.cmd.step != nil:
		return t.cmd.step(t)
	case t.Req.Err != nil:
		t.deviceError()
	}
	return true
}
