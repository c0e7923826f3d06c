package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"
)

// boundedTable holds records about clients that may never return to delete them. When it is full,
// it forgets the record that was written longest ago. Its keys in the bucket "cluster" are:
//
//	PREFIX "count"         u64: the number of records
//	PREFIX "last"          u64: the last sequence number
//	PREFIX "r" KEY         the record
//	PREFIX "s" KEY         u64: its sequence number
//	PREFIX "o" sequence    KEY
type boundedTable struct {
	tx     *txn
	prefix string
	limit  uint64
}

func (t boundedTable) key(kind string, rest []byte) []byte {
	return append([]byte(t.prefix+kind), rest...)
}

func (t boundedTable) get(key []byte, m proto.Message) bool {
	return t.tx.getMessage(t.tx.cluster, t.key("r", key), m)
}

// put stores a record, which must not be empty.
func (t boundedTable) put(key []byte, m proto.Message) {
	t.delete(key)
	sequence := nodeKey(t.tx.count(t.key("last", nil)))
	t.tx.putMessage(t.tx.cluster, t.key("r", key), m)
	t.tx.put(t.tx.cluster, t.key("s", key), sequence)
	t.tx.put(t.tx.cluster, t.key("o", sequence), key)
	if t.tx.count(t.key("count", nil)) > t.limit {
		_, oldest := t.tx.cluster.Cursor().Seek(t.key("o", nil))
		t.delete(slices.Clone(oldest))
	}
}

func (t boundedTable) delete(key []byte) {
	sequence := t.tx.cluster.Get(t.key("s", key))
	if sequence == nil {
		return
	}
	for _, k := range [][]byte{t.key("o", sequence), t.key("s", key), t.key("r", key)} {
		t.tx.delete(t.tx.cluster, k)
	}
	count := t.key("count", nil)
	t.tx.put(t.tx.cluster, count, nodeKey(number(t.tx.cluster.Get(count))-1))
}

// keys returns the keys that begin with a prefix.
func (t boundedTable) keys(prefix []byte) [][]byte {
	all := keysWith(t.tx.cluster, t.key("r", prefix))
	for i := range all {
		all[i] = all[i][len(t.key("r", nil)):]
	}
	return all
}

// oldest returns the one of some keys whose record was written longest ago.
func (t boundedTable) oldest(keys [][]byte) []byte {
	return slices.MinFunc(keys, func(a, b []byte) int {
		return slices.Compare(t.tx.cluster.Get(t.key("s", a)), t.tx.cluster.Get(t.key("s", b)))
	})
}
