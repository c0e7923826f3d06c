package fsm

import (
	"encoding/binary"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

const (
	// formerLunPrefix is followed by the LUN's number, u32, and its target's name. Part of the format.
	formerLunPrefix = "former-lun/"
	maxFormerLuns   = 1 << 14
)

// formerInitiatorTable records the ports that had not logged out when a LUN lost its disk.
// Not every initiator shows in its login that it is reconnecting, so these ports have to prove that
// they are looking for a new disk. A record outlasts its target, whose name can be reused.
type formerInitiatorTable struct{ tx *txn }

func (t formerInitiatorTable) records() boundedTable {
	return boundedTable{t.tx, formerLunPrefix, maxFormerLuns}
}

func formerLunKey(target string, l *fsmpb.Lun) []byte {
	return append(binary.BigEndian.AppendUint32(nil, l.Number), target...)
}

func (t formerInitiatorTable) get(target string, l *fsmpb.Lun) []string {
	all := &fsmpb.FormerInitiators{}
	if l != nil {
		t.records().get(formerLunKey(target, l), all)
	}
	return all.Ports
}

// FormerInitiators returns the ports that have used an earlier disk of the file's LUN, and were not
// recorded with the file since.
func FormerInitiators(v *View, file uint64) []string {
	n := v.node(file)
	if n == nil {
		return nil
	}
	return formerInitiatorTable{v.txn}.get(n.Target, v.lunOn(file, n))
}

// add records the ports of a LUN that is about to lose its disk.
func (t formerInitiatorTable) add(target string, l *fsmpb.Lun) {
	r := reservationTable(t).get(l.File)
	if ports := slices.Concat(r.Outsiders, r.Known); len(ports) > 0 && t.tx.level() >= SANLevel {
		t.set(target, l, append(withoutPorts(t.get(target, l), ports), ports...))
	}
}

// remove forgets ports that are recorded with the LUN's present file.
func (t formerInitiatorTable) remove(file uint64, n *fsmpb.Node, ports []string) {
	l := t.tx.lunOn(file, n)
	all := t.get(n.Target, l)
	if rest := withoutPorts(all, ports); len(rest) < len(all) {
		t.set(n.Target, l, rest)
	}
}

func (t formerInitiatorTable) set(target string, l *fsmpb.Lun, ports []string) {
	if len(ports) == 0 {
		t.records().delete(formerLunKey(target, l))
		return
	}
	t.records().put(formerLunKey(target, l), &fsmpb.FormerInitiators{Ports: ports[max(0, len(ports)-MaxKnownInitiators):]})
}

func withoutPorts(all, omitted []string) []string {
	sorted := slices.Sorted(slices.Values(omitted))
	return slices.DeleteFunc(slices.Clone(all), func(port string) bool {
		_, found := slices.BinarySearch(sorted, port)
		return found
	})
}
