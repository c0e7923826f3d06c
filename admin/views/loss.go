package views

import "pstorage/internal/english"

// AcknowledgedLoss is the lost data that an administrator has accepted.
type AcknowledgedLoss struct {
	Volumes uint64 `json:"volumes"`
	Blocks  uint64 `json:"lost_blocks"`
}

// String describes the result.
func (l AcknowledgedLoss) String() string {
	if l.Volumes == 0 {
		return "there are no lost blocks to acknowledge"
	}
	if l.Blocks == 0 {
		return "acknowledged a possible loss in " + english.Count(l.Volumes, "volume")
	}
	return "acknowledged the loss of " + english.Count(l.Blocks, "block") + " in " + english.Count(l.Volumes, "volume")
}
