package fsm

import (
	"encoding/binary"
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

// Limits of the cluster's history. It takes at most 1.5 MB, and usually 200 KB. Part of the format.
const (
	// SampleSlots is how many samples are kept: one for each minute of a day.
	SampleSlots = 24 * 60
	// MaxSampleBytes bounds a sample.
	MaxSampleBytes = 1 << 10
)

// Samples calls f for each sample of the cluster's history, in the order of their slots. The bytes
// are valid during the call only.
func (v *View) Samples(f func(sample []byte)) {
	c := v.samples.Cursor()
	for k, sample := c.First(); k != nil; k, sample = c.Next() {
		f(sample)
	}
}

// sampleTable has the cluster's history, in the bucket "samples".
type sampleTable struct{ tx *txn }

// record replaces the sample in a slot. The state machine does not read samples, so that they can
// get new figures without a new level.
func (samples sampleTable) record(c *fsmpb.RecordSample) error {
	if c.Slot >= SampleSlots || len(c.Sample) == 0 || len(c.Sample) > MaxSampleBytes {
		return fmt.Errorf("invalid sample of %d bytes for slot %d: %w", len(c.Sample), c.Slot, ErrInvalid)
	}
	samples.tx.put(samples.tx.samples, binary.BigEndian.AppendUint32(nil, c.Slot), c.Sample)
	return nil
}
