package scsi

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
)

// Peers finds logical units that EXTENDED COPY may name.
type Peers interface {
	// EachPeer calls f on the logical units that are open until it returns false.
	EachPeer(f func(*LU) bool)
}

// copySource and copyDestination have the traits by which a nexus admits the reads and the writes
// of a copy.
var (
	copySource      = &command{op: opExtendedCopy, traits: medium | reserveRead}
	copyDestination = &command{op: opExtendedCopy, traits: medium | writes}
)

// findDesignated returns the logical unit of a designator; nil: there is none.
func (u *LU) findDesignated(kind byte, designator []byte) (found *LU) {
	if u.named(kind, designator) {
		return u
	}
	if u.peers == nil {
		return nil
	}
	u.peers.EachPeer(func(p *LU) bool {
		if p.named(kind, designator) {
			found = p
		}
		return found == nil
	})
	return found
}

func (u *LU) named(kind byte, designator []byte) bool {
	switch kind {
	case typeNAA:
		return bytes.Equal(designator, u.naa())
	case typeT10: // may be cut to the 20 bytes that a CSCD descriptor has
		full := []byte(vendor + u.serialNumber())
		return len(designator) == 20 && bytes.HasPrefix(full, designator) || bytes.Equal(designator, full)
	}
	return false
}

// copyNexus returns the nexus through which a copy reads or writes the LU. The command came through
// the nexus from; of the same initiator's nexuses with the LU, copyNexus takes the nearest that
// admits the copy. If none does it returns the nearest, whose refusal gives the reason. It returns
// nil if the initiator is not logged in to the LU, or takes it for an earlier disk: a rollback
// keeps the designator.
func (u *LU) copyNexus(from *Nexus, does *command) *Nexus {
	all := slices.DeleteFunc(u.initiatorNexuses(from), func(n *Nexus) bool { return n.port.Mistaken != nil && n.port.Mistaken() })
	if len(all) == 0 {
		return nil
	}
	return all[max(0, slices.IndexFunc(all, func(n *Nexus) bool { return n.admits(&Task{}, does) }))]
}

// stillAdmits reports whether a copy may go on through the nexus. Since the copy began, the session
// may have ended or lost the LUN. If the copy may not go on, the task has failed.
func (n *Nexus) stillAdmits(t *Task, does *command) bool {
	n.lu.mu.Lock()
	_, attached := n.lu.nexuses[n]
	n.lu.mu.Unlock()
	if !attached {
		t.fail(keyCopyAborted, ascUnreachable)
		return false
	}
	return n.admits(t, does)
}

// initiatorNexuses returns the nexuses of the same initiator through any ports, the nearest first
// and always in the same order.
func (u *LU) initiatorNexuses(from *Nexus) (all []*Nexus) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for n := range u.nexuses {
		if initiatorName(n.port.Initiator) == initiatorName(from.port.Initiator) && (!n.port.Private || n.port.Account == from.port.Account) {
			all = append(all, n)
		}
	}
	slices.SortFunc(all, func(a, b *Nexus) int {
		return cmp.Or(cmp.Compare(a.port.distance(&from.port), b.port.distance(&from.port)), strings.Compare(a.port.Initiator, b.port.Initiator),
			strings.Compare(a.port.Target, b.port.Target), cmp.Compare(a.port.Tag, b.port.Tag), cmp.Compare(a.port.LUN, b.port.LUN))
	})
	return all
}

// initiatorName returns the initiator's name, which the names of all of its ports begin with.
func initiatorName(port string) string {
	name, _, _ := strings.Cut(port, ",i,")
	return name
}

// distance says how much the ports of two nexuses differ: 0 if they are of one session. Another
// initiator port counts most, then another target port group, then another target.
func (p *Port) distance(q *Port) (d int) {
	if p.Initiator != q.Initiator {
		d += 4
	}
	if p.Tag != q.Tag {
		d += 2
	}
	if p.Target != q.Target {
		d++
	}
	return d
}
