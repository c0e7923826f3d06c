package storeapi

import "pstorage/cs/chunk"

// History is what a server knows about the recent writes to one replica. A zero result means
// that it does not know.
type History interface {
	// Version returns the version of the replica.
	Version() uint64
	// Clean reports whether the replica is in sync at this version, and not in the activity log.
	Clean(version uint64) bool
	// CopiedClean records that the source of the rebuild at this version was clean after the pull.
	CopiedClean(version uint64)
	// Base returns the version at which the target of the rebuild at this version was last a clean
	// member, if it has not changed between then and the rebuild.
	Base(version uint64) uint64
	// Unchanged has bit i set if the replica is in sync at this version, was clean at the end of
	// version since, and has had no write to the i-th MiB from off on after that (R23changed).
	Unchanged(version, since uint64, off uint32) uint64
	// Forget makes the next resync from or to the replica compare everything.
	Forget()
	// CleanAt returns a version at whose end the replica was a clean member, if no client has written
	// it since (R23former).
	CleanAt() uint64
	// Disown resets CleanAt, for a replica that is no member and whose versions may be reused.
	Disown()
}

// Historian is implemented by engines that keep histories.
type Historian interface {
	History(id chunk.ID) History
}

// HistoryOf returns the history of a replica in any engine.
func HistoryOf(e DataPath, id chunk.ID) History {
	if h, ok := e.(Historian); ok {
		return h.History(id)
	}
	return NoHistory{}
}

// NoHistory is a History that knows nothing.
type NoHistory struct{}

// Version implements History.
func (NoHistory) Version() uint64 { return 0 }

// Clean implements History.
func (NoHistory) Clean(uint64) bool { return false }

// CopiedClean implements History.
func (NoHistory) CopiedClean(uint64) {}

// Base implements History.
func (NoHistory) Base(uint64) uint64 { return 0 }

// Unchanged implements History.
func (NoHistory) Unchanged(_, _ uint64, _ uint32) uint64 { return 0 }

// Forget implements History.
func (NoHistory) Forget() {}

// CleanAt implements History.
func (NoHistory) CleanAt() uint64 { return 0 }

// Disown implements History.
func (NoHistory) Disown() {}
