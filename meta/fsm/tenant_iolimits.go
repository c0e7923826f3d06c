package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// LostIOLimits returns the attributes that a node in a directory must add to its own to be limited
// at least as strictly as the volume of a file. It returns nil if none is needed.
func (v *View) LostIOLimits(file, directory uint64, own *fsmpb.Attributes) *fsmpb.Attributes {
	volume := v.node(v.volumeOf(file))
	if volume == nil {
		return nil
	}
	return lostIOLimits(v.servingAttributes(volume), v.inherited(own, directory).Serving)
}

// KeepIOLimits adds the attributes to a clone that limit it at least as strictly as the volume of
// its source file.
func (v *View) KeepIOLimits(c *fsmpb.CloneNode, source uint64) {
	if _, directory, _, err := v.walk(c.Path); err == nil { // otherwise the clone fails
		c.Attributes = override(c.Attributes, v.LostIOLimits(source, directory, c.Attributes))
	}
}

// LimitedTenantVolume returns the volume of a file if it has an I/O limit and belongs to a tenant,
// and otherwise nil.
func (v *View) LimitedTenantVolume(file uint64) *File {
	f, err := v.File(v.volumeOf(file))
	if err != nil || lostIOLimits(f.Serving, Serving{}) == nil {
		return nil
	}
	owns := func(t *fsmpb.ApiToken) bool { return t.Directory != "" && Within(f.Path, t.Directory) }
	if !slices.ContainsFunc(v.APITokens(), owns) {
		return nil
	}
	return f
}

func lostIOLimits(from, to Serving) *fsmpb.Attributes {
	a := &fsmpb.Attributes{}
	a.MaxIops, a.BurstIops = rates{from.MaxIOPS, from.BurstIOPS}.lostIn(rates{to.MaxIOPS, to.BurstIOPS})
	a.MaxBandwidth, a.BurstBandwidth = rates{from.MaxBandwidth, from.BurstBandwidth}.lostIn(rates{to.MaxBandwidth, to.BurstBandwidth})
	bursts := rates{from.MaxIOPS, from.BurstIOPS}.bursts() || rates{from.MaxBandwidth, from.BurstBandwidth}.bursts()
	if seconds := cmp.Or(from.BurstSeconds, metapb.DefaultBurstSeconds); bursts && cmp.Or(to.BurstSeconds, metapb.DefaultBurstSeconds) > seconds {
		a.BurstSeconds = seconds
	}
	if proto.Size(a) == 0 {
		return nil
	}
	return a
}

// rates are the attributes for the average and for bursts of either requests or bytes.
type rates struct{ max, burst uint64 }

func (r rates) average() uint64 { return cmp.Or(r.max, metapb.NoLimit) }

func (r rates) bursts() bool { return r.burst != metapb.NoLimit && r.burst > r.average() }

func (r rates) peak() uint64 {
	if r.bursts() {
		return r.burst
	}
	return r.average()
}

// lostIn returns the values that make other rates at least as strict as r; 0: that one can stay.
func (r rates) lostIn(other rates) (average, burst uint64) {
	peak := min(r.peak(), other.peak())
	if other.average() > r.average() {
		average, other.max = r.max, r.max
	}
	if other.peak() != peak {
		burst = peak
	}
	return average, burst
}
