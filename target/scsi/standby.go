package scsi

import (
	"errors"
	"time"
)

// A standby LU stands for a volume that another host has open. It identifies itself and reports the
// port groups. The other commands that SPC allows in standby need the volume or the state that
// initiators share, so it relays them to that host, which calls Execute.

const (
	// relayTimeout is how long a command waits for an owner. It covers a failover.
	relayTimeout  = 10 * time.Second
	relayInterval = 200 * time.Millisecond
)

// Command is a command that is relayed.
type Command struct {
	CDB   [16]byte
	Out   []byte
	InMax int
}

// Result is the outcome of a Command.
type Result struct {
	Status byte
	In     []byte
	InLen  int // before In was cut to InMax
	// Key, Code, Field and InParameters are the sense data of CHECK CONDITION.
	Key          byte
	Code         uint16
	Field        int
	InParameters bool
}

// Owner executes a command on the host that has the volume open. If final is false, the command has
// not been executed and never will be.
type Owner func(Command) (r Result, final bool)

// isRelayed reports whether a standby LU leaves a prepared command to the owner.
func (t *Task) isRelayed() bool {
	if t.cmd.op == opInquiry {
		return t.CDB[1]&1 != 0 && needsDevice(t.CDB[2])
	}
	return t.cmd.traits&(anyState|inStandby) != 0 && t.cmd.traits&reserveFree == 0
}

// relay has the owner execute the command, and completes it like a request.
func (t *Task) relay() {
	defer t.complete()
	c := Command{CDB: t.CDB, Out: t.Buf[:t.OutLen], InMax: t.InMax}
	for began := time.Now(); !t.abandoned.Load() && time.Since(began) < relayTimeout; time.Sleep(relayInterval) {
		if r, final := t.lu.owner(c); final {
			t.Status, t.InLen = r.Status, r.InLen
			t.sense = sense{key: r.Key, code: code(r.Code), field: r.Field, param: r.InParameters}
			if copy(t.Buf, r.In) == min(r.InLen, t.InMax) {
				return
			}
			break
		}
	}
	t.Status, t.InLen = Busy, 0
}

// Execute runs a command that a standby LU has relayed for a port. A change of reservations begins
// only before it expires (ALUAexpire). final is as for Owner.
func (u *LU) Execute(p Port, c Command, expires time.Time) (r Result, final bool) {
	done := make(completion, 1)
	t := &Task{CDB: c.CDB, CDBLen: len(c.CDB), InMax: c.InMax, OutMax: len(c.Out), sense: sense{field: -1}}
	t.Req.Done = done
	n := u.Attach(p, func(aborted func()) { // the task cannot be running, since changes of reservations are serial
		t.abandoned.Store(true)
		aborted()
	})
	defer n.Detach()
	n.expires = expires
	for pending := true; pending; { // the standby LU has the port's unit attentions
		_, pending = n.takeAttention()
	}
	if n.Prepare(t); !t.failed() && !t.isRelayed() {
		t.fail(keyNotReady, ascStandby)
	}
	if !t.failed() {
		t.Buf = make([]byte, t.BufLen)
		copy(t.Buf, c.Out)
	}
	if t.Start() == Pending {
		<-done
		t.Step()
	}
	r = Result{Status: t.Status, Key: t.sense.key, Code: uint16(t.sense.code), Field: t.sense.field, InParameters: t.sense.param}
	if !t.failed() {
		r.In, r.InLen = t.Buf[:min(t.InLen, t.InMax)], t.InLen
	}
	return r, !errors.Is(t.Req.Err, errSkipped)
}

// hasExpired reports whether the nexus exists for a relayed command that must no longer begin.
func (n *Nexus) hasExpired() bool { return !n.expires.IsZero() && !time.Now().Before(n.expires) }
