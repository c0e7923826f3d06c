package wire

import (
	"errors"

	"pstorage/cs/storeapi"
)

// Flushed in aux0 of an OpFlush with the status Unverified means storeapi.ErrFlushedUnverified.
const Flushed = 1

var plainStatus = []struct {
	err    error
	status Status
}{
	{storeapi.ErrNoChunk, NoChunk},
	{storeapi.ErrStaleReplica, StaleReplica},
	{storeapi.ErrUnverified, Unverified},
	{storeapi.ErrPackAway, Unverified}, // every client waits, and fetches the map
	{storeapi.ErrNoLayer, NoLayer},
	{storeapi.ErrNoSpace, NoSpace},
	{storeapi.ErrBadSum, BadSum},
	{storeapi.ErrInvalid, BadRequest},
	{storeapi.ErrClosed, NotAdmitted},
	{errUnconfirmed, NotAdmitted},
	{storeapi.ErrIO, IOError},
}

// failedChunk returns one more than the index of the chunk that an error is about; 0: it is not
// about a single chunk.
func failedChunk(err error) uint64 {
	var one *storeapi.ChunkError
	if !errors.As(err, &one) {
		return 0
	}
	return uint64(one.ID.Index) + 1
}

// statusOf translates an engine's error into a status. Unknown errors become IOError.
func statusOf(err error) (s Status, aux0 uint64) {
	var epoch storeapi.ErrStaleEpoch
	var version storeapi.ErrStaleVersion
	var corrupt storeapi.ErrCorrupt
	var lost storeapi.ErrLost
	var merged storeapi.ErrMerged
	switch {
	case errors.As(err, &epoch):
		return StaleEpoch, epoch.Have
	case errors.As(err, &version):
		return StaleVersion, version.Have
	case errors.As(err, &corrupt):
		return Corrupt, uint64(corrupt.Block)
	case errors.As(err, &lost):
		return Lost, uint64(lost.Block)
	case errors.As(err, &merged):
		return NoLayer, uint64(merged.Into)
	case errors.Is(err, storeapi.ErrFlushedUnverified):
		return Unverified, Flushed
	}
	for _, p := range plainStatus {
		if errors.Is(err, p.err) {
			return p.status, 0
		}
	}
	return IOError, 0
}
