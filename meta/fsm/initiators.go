package fsm

import (
	"fmt"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// Front ends up to 0.5 keep the lists of this file and of initiators_former.go. Later ones turn
// them into claims when they open a volume.
//
// Reservations.known lists the initiator ports that have identified a volume. A port that is not
// listed has not identified it, but only if the list is complete, which Node.initiators tells. The
// list is incomplete when
//
//   - the file is older than level 9;
//   - a program of an earlier version, which records no initiators, held it, and may have served it
//     over iSCSI;
//   - there were more initiator ports than are kept;
//   - the metadata were recovered since, so that this state may miss some.

// nobodyKnows returns Node.initiators for a new file, which no initiator has identified yet.
func (tx *txn) nobodyKnows() uint64 {
	if tx.level() < initiatorLevel {
		return 0
	}
	return 1 + number(tx.cluster.Get(recoveredKey))
}

// forgetInitiators notes in a file's node that its list is incomplete. The caller stores the node.
func (tx *txn) forgetInitiators(file uint64, n *fsmpb.Node) {
	n.Initiators = 0
	if r := (reservationTable{tx}).get(file); len(r.Known) > 0 {
		r.Known = nil
		tx.putMessage(tx.reservations, nodeKey(file), r)
	}
}

// KnowsAllInitiators tells whether Reservations.known has every initiator port that has identified
// the file.
func (v *View) KnowsAllInitiators(file uint64) bool {
	n := v.node(file)
	return n != nil && n.Initiators != 0 && n.Initiators == v.nobodyKnows()
}

// outsidersAfterRollback adds the ports that have identified a volume to those that take it for
// another disk. A front end cannot tell from every initiator's login that it is reconnecting. Ports
// with a random ISID are left out, because they never return to clear their entries.
func outsidersAfterRollback(r *fsmpb.Reservations) []string {
	const randomISID = ",i,0x80" // RFC 7143, 11.12.5
	all := slices.Clone(r.Outsiders)
	for _, port := range r.Known {
		if !strings.Contains(port, randomISID) && !slices.Contains(all, port) {
			all = append(all, port)
		}
	}
	return all[max(0, len(all)-MaxOutsiders):]
}

// checkPorts checks a list of initiator ports.
func checkPorts(ports []string, limit int) error {
	if len(ports) > limit || slices.ContainsFunc(ports, func(port string) bool { return len(port) > MaxHost }) {
		return fmt.Errorf("found %d initiator ports, but the limit is %d ports of %d bytes each: %w", len(ports), limit, MaxHost, ErrInvalid)
	}
	return nil
}
