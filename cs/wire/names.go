package wire

import "fmt"

// The names of operations and statuses are also labels of metrics, so they must not change.
var opNames = [...]string{OpHello: "hello", OpRead: "read", OpWrite: "write", OpZero: "zero", OpFlush: "flush", OpFence: "fence",
	OpBump: "raise", OpMarkClean: "settle", OpTable: "table", OpPing: "ping", OpReadLayer: "read-layer",
	OpTableLayer: "table-layer", OpAtomic: "atomic", OpBegin: "begin", OpDigest: "digest", OpDigestLayer: "digest-layer", OpOwnTable: "own-table",
	OpHistory: "history"}

var statusNames = [...]string{OK: "ok", StaleEpoch: "stale epoch", StaleVersion: "stale version", NoChunk: "no chunk",
	StaleReplica: "stale replica", Unverified: "suspect", NoSpace: "no space", IOError: "input/output error", BadSum: "bad sum",
	Corrupt: "corrupt", BadRequest: "bad request", NotAdmitted: "not admitted", SessionOver: "session over", Lost: "lost", NoLayer: "no layer",
	Forbidden: "forbidden", Full: "full"}

func (o Op) String() string {
	if int(o) < len(opNames) && opNames[o] != "" {
		return opNames[o]
	}
	return fmt.Sprintf("op %d", uint8(o))
}

func (s Status) String() string {
	if int(s) < len(statusNames) {
		return statusNames[s]
	}
	return fmt.Sprintf("status %d", uint8(s))
}

// NumOps and NumStatuses bound tables indexed by Op and Status.
const (
	NumOps      = int(OpHistory) + 1
	NumStatuses = int(Full) + 1
)

// index returns the operation's index in such a table, 0 for an unknown one.
func (o Op) index() int {
	if int(o) < NumOps {
		return int(o)
	}
	return 0
}

// reads reports whether the operation reads blocks, their codes, digests or history.
func (o Op) reads() bool {
	return o == OpRead || o == OpTable || o == OpOwnTable || o == OpDigest || o == OpHistory || o.alone()
}

// alone reports whether the operation reads one layer, without those below it.
func (o Op) alone() bool { return o == OpReadLayer || o == OpTableLayer || o == OpDigestLayer }

// precedes tells whether a newer session of the client has to wait for the request. An operation
// that changes data must not be applied after the new session has begun (R2session). For reads it
// keeps a client from returning to a server whose disk never answers, and would only hang again.
func (o Op) precedes() bool { return o != OpFlush && o != OpPing }
