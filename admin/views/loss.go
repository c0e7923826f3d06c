package views

import "pstorage/internal/english"

// AcknowledgedLoss is the lost data that an administrator has accepted.
type AcknowledgedLoss struct {
	Volumes uint64 `json:"volumes"`
	Blocks  uint64 `json:"lost_blocks"`
	// ContinuedChunks have stopped waiting for chunk servers that are down.
	ContinuedChunks uint64 `json:"continued_chunks,omitempty"`
}

// String describes the result.
func (l AcknowledgedLoss) String() string {
	continued := "recovering " + english.Count(l.ContinuedChunks, "chunk") + " without the chunk servers that are down"
	switch {
	case l.Volumes == 0 && l.ContinuedChunks == 0:
		return "there are no lost blocks to acknowledge"
	case l.Volumes == 0:
		return continued
	case l.ContinuedChunks > 0:
		return l.acknowledged() + "; " + continued
	}
	return l.acknowledged()
}

func (l AcknowledgedLoss) acknowledged() string {
	if l.Blocks == 0 {
		return "acknowledged a possible loss in " + english.Count(l.Volumes, "volume")
	}
	return "acknowledged the loss of " + english.Count(l.Blocks, "block") + " in " + english.Count(l.Volumes, "volume")
}
