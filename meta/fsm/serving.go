package fsm

import (
	"fmt"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// WriteCacheLevel is the level at which the attribute write-cache can be set or removed.
const WriteCacheLevel = 14

// Serving is the effective attributes that tell front ends how to serve a volume. Unlike a Policy,
// they do not affect placement. A limit is 0 if no directory sets it, and metapb.NoLimit if the
// nearest setting is "none".
type Serving struct {
	MultiAttach               bool
	MaxIOPS, MaxBandwidth     uint64
	BurstIOPS, BurstBandwidth uint64
	BurstSeconds              uint32
	Trash                     uint32 // seconds, 0 or metapb.TrashOff
	WriteCache                uint32 // 0, metapb.WriteCacheOff or metapb.WriteCacheOn
}

// Effective returns all attributes that hold for the file.
func (f *File) Effective() *fsmpb.Attributes { return effectiveMessage(f.Policy, f.Serving) }

// servingAttributes returns the attributes by which a stored node is served.
func (tx *txn) servingAttributes(n *fsmpb.Node) Serving { return tx.inherited(n.Own, n.Parent).Serving }

func checkServingAttributes(a *fsmpb.Attributes) error {
	if a.GetMultiAttach() > metapb.MultiAttachOn {
		return fmt.Errorf("multi-attach must be on or off: %w", ErrInvalid)
	}
	if a.GetWriteCache() > metapb.WriteCacheOn {
		return fmt.Errorf("write-cache must be on or off: %w", ErrInvalid)
	}
	if t := a.GetTrash(); t > metapb.MaxTrashSeconds && t != metapb.TrashOff {
		return fmt.Errorf("trash: %d seconds exceed the maximum of %d: %w", t, metapb.MaxTrashSeconds, ErrInvalid)
	}
	for _, limit := range []struct {
		name            string
		value, min, max uint64
	}{
		{"max-iops", a.GetMaxIops(), 1, metapb.MaxIOPSLimit},
		{"burst-iops", a.GetBurstIops(), 1, metapb.MaxIOPSLimit},
		{"max-bandwidth", a.GetMaxBandwidth(), metapb.MinBandwidthLimit, metapb.MaxBandwidthLimit},
		{"burst-bandwidth", a.GetBurstBandwidth(), metapb.MinBandwidthLimit, metapb.MaxBandwidthLimit},
		{"burst-seconds", uint64(a.GetBurstSeconds()), 1, metapb.MaxBurstSeconds},
	} {
		if v := limit.value; v != 0 && v != metapb.NoLimit && (v < limit.min || v > limit.max) {
			return fmt.Errorf("%s %d: must be between %d and %d: %w", limit.name, v, limit.min, limit.max, ErrInvalid)
		}
	}
	return nil
}
