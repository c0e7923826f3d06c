package api

import (
	"fmt"

	"pstorage/admin"
	"pstorage/admin/attr"
)

// Attributes are those of admin/attr. A request omits the ones that are inherited or unchanged, and
// a response has the effective values.
type Attributes struct {
	ReplicasNorm   *uint32 `json:"replicas_norm,omitempty" doc:"The number of replicas to keep."`
	ReplicasMin    *uint32 `json:"replicas_min,omitempty" doc:"Writes block below it. The default is half, rounded up."`
	FailureDomain  *string `json:"failure_domain,omitempty" doc:"The level at which replicas are kept apart: disk, host, rack, row or room."`
	ChunkSize      *uint64 `json:"chunk_size,omitempty" doc:"In bytes. It cannot be changed on an existing volume."`
	Tier           *int    `json:"tier,omitempty" doc:"The preferred storage tier, 0 to 3."`
	Encoding       *string `json:"encoding,omitempty" doc:"Erasure coding of idle data: none, or data and parity shards from 2+1 to 8+3."`
	Compression    *string `json:"compression,omitempty" doc:"Compression of idle data: none or zstd."`
	MultiAttach    *bool   `json:"multi_attach,omitempty" doc:"Several hosts can use the volume at the same time."`
	MaxIOPS        *uint64 `json:"max_iops,omitempty" doc:"0 means no limit."`
	MaxBandwidth   *uint64 `json:"max_bandwidth,omitempty" doc:"In bytes per second. 0 means no limit."`
	BurstIOPS      *uint64 `json:"burst_iops,omitempty"`
	BurstBandwidth *uint64 `json:"burst_bandwidth,omitempty"`
	BurstSeconds   *uint32 `json:"burst_seconds,omitempty"`
	Trash          *string `json:"trash,omitempty" doc:"How long deleted volumes are kept, such as 24h or 7d, or off."`
	WriteCache     *bool   `json:"write_cache,omitempty" doc:"Writes are acknowledged before they are durable. If absent, only iSCSI writes are durable."`
}

// Consent is the part of a request that confirms its attributes.
type Consent struct {
	AcceptWeaker bool `json:"accept_weaker_encoding,omitempty" doc:"Allows an encoding that survives fewer failures than the replicas."`
}

func (c Consent) options(values attr.Values) admin.AttributeOptions {
	return admin.AttributeOptions{Values: values, AcceptWeaker: c.AcceptWeaker}
}

func newAttributes(v attr.View) Attributes {
	return Attributes{unlessZero(v.ReplicasNorm), unlessZero(v.ReplicasMin), unlessZero(v.FailureDomain), unlessZero(v.ChunkSize),
		v.Tier, unlessZero(v.Encoding), unlessZero(v.Compression),
		v.MultiAttach, v.MaxIOPS, v.MaxBandwidth, v.BurstIOPS, v.BurstBandwidth, unlessZero(v.BurstSeconds), unlessZero(v.Trash), v.WriteCache}
}

func unlessZero[T comparable](value T) *T {
	if value == *new(T) {
		return nil
	}
	return &value
}

// values validates the attributes of a request. A confined token may only set multi-attach. Any
// other attribute would override what the administrator has set on its directory.
func (a Attributes) values(s scope) (attr.Values, error) {
	values := attr.Values{}
	if put(values, "replicas", a.ReplicasNorm); a.ReplicasMin != nil {
		if a.ReplicasNorm == nil {
			return nil, problem(admin.Invalid, "replicas_min requires replicas_norm")
		}
		values["replicas"] += fmt.Sprint(":", *a.ReplicasMin)
	}
	put(values, "failure-domain", a.FailureDomain)
	put(values, "chunk-size", a.ChunkSize)
	put(values, "tier", a.Tier)
	put(values, "encoding", a.Encoding)
	put(values, "compression", a.Compression)
	put(values, "max-iops", a.MaxIOPS)
	put(values, "max-bandwidth", a.MaxBandwidth)
	put(values, "burst-iops", a.BurstIOPS)
	put(values, "burst-bandwidth", a.BurstBandwidth)
	put(values, "burst-seconds", a.BurstSeconds)
	put(values, "trash", a.Trash)
	putOnOff(values, attr.WriteCache, a.WriteCache)
	if s.confined() && len(values) > 0 {
		return nil, problem(forbidden, "a confined token cannot set placement attributes, I/O limits, write_cache or trash; "+
			"they are inherited from its directory")
	}
	putOnOff(values, "multi-attach", a.MultiAttach)
	if _, err := values.Proto(); err != nil {
		return nil, problem(admin.Invalid, "%v", err)
	}
	return values, nil
}

func putOnOff(values attr.Values, name string, on *bool) {
	if on != nil {
		values[name] = map[bool]string{false: "off", true: "on"}[*on]
	}
}

func put[T any](values attr.Values, name string, value *T) {
	if value != nil {
		values[name] = fmt.Sprint(*value)
	}
}
