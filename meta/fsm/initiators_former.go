package fsm

import (
	"encoding/binary"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

const (
	// formerLunPrefix is followed by the LUN's number, u32, and its target's name. For the automatic
	// target of a volume, it is followed by a slash and the volume's name. Part of the format.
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

// keyOf returns the key of the LUN by which initiators reach a file, or nil if there is none.
func (t formerInitiatorTable) keyOf(file uint64, n *fsmpb.Node) []byte {
	if n == nil || n.Directory || !isLinked(n) {
		return nil
	}
	if l := t.tx.lunOn(file, n); l != nil {
		return append(binary.BigEndian.AppendUint32(nil, l.Number), n.Target...)
	}
	if n.Parent == Root {
		return []byte("/" + n.Name)
	}
	return nil
}

func (t formerInitiatorTable) get(key []byte) []string {
	all := &fsmpb.FormerInitiators{}
	t.records().get(key, all)
	return all.Ports
}

// FormerInitiators returns the ports that have used an earlier disk of the file's LUN, and were not
// recorded with the file since.
func FormerInitiators(v *View, file uint64) []string {
	t := formerInitiatorTable{v.txn}
	return t.get(t.keyOf(file, v.node(file)))
}

// add records the ports of a file that is about to lose its LUN or its name.
func (t formerInitiatorTable) add(file uint64, n *fsmpb.Node) {
	r := reservationTable(t).get(file)
	ports := slices.Concat(r.Outsiders, r.Known)
	if len(ports) == 0 || t.tx.level() < SANLevel {
		return
	}
	if key := t.keyOf(file, n); key != nil {
		t.set(key, append(withoutPorts(t.get(key), ports), ports...))
	}
}

// remove forgets ports that are recorded with the LUN's present file.
func (t formerInitiatorTable) remove(file uint64, n *fsmpb.Node, ports []string) {
	key := t.keyOf(file, n)
	all := t.get(key)
	if rest := withoutPorts(all, ports); len(rest) < len(all) {
		t.set(key, rest)
	}
}

func (t formerInitiatorTable) set(key []byte, ports []string) {
	if len(ports) == 0 {
		t.records().delete(key)
		return
	}
	t.records().put(key, &fsmpb.FormerInitiators{Ports: ports[max(0, len(ports)-MaxKnownInitiators):]})
}

func withoutPorts(all, omitted []string) []string {
	sorted := slices.Sorted(slices.Values(omitted))
	return slices.DeleteFunc(slices.Clone(all), func(port string) bool {
		_, found := slices.BinarySearch(sorted, port)
		return found
	})
}
