package api

import (
	"fmt"
	"reflect"
	"strings"

	"pstorage/admin"
	"pstorage/admin/attr"
)

// Attributes are those of admin/attr. A request omits the ones that are inherited or unchanged, and
// a response has the effective values. Each field is a pointer, and has the name and the JSON name
// of a field of attr.View, from which its conversions are derived.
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
	Trash          *string `json:"trash,omitempty" doc:"How long deleted volumes are kept unless their space is needed, such as 24h or 7d, or off."`
	WriteCache     *bool   `json:"write_cache,omitempty" doc:"Writes are acknowledged before they are durable. If absent, only iSCSI writes are durable."`
}

// Consent is the part of a request that confirms its attributes.
type Consent struct {
	AcceptWeaker bool `json:"accept_weaker_encoding,omitempty" doc:"Allows an encoding that survives fewer failures than the replicas."`
}

func (c Consent) options(values attr.Values) admin.AttributeOptions {
	return admin.AttributeOptions{Values: values, AcceptWeaker: c.AcceptWeaker}
}

// attributeFields has, for each field of Attributes, its index in attr.View and its JSON name.
var attributeFields = func() (all []attributeField) {
	for f := range reflect.TypeFor[Attributes]().Fields() {
		inView, _ := reflect.TypeFor[attr.View]().FieldByName(f.Name)
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		all = append(all, attributeField{inView.Index, name})
	}
	return all
}()

type attributeField struct {
	inView []int
	name   string
}

func newAttributes(v attr.View) (a Attributes) {
	from, to := reflect.ValueOf(&v).Elem(), reflect.ValueOf(&a).Elem()
	for i, f := range attributeFields {
		switch value := from.FieldByIndex(f.inView); {
		case value.IsZero():
		case value.Kind() == reflect.Pointer:
			to.Field(i).Set(value)
		default:
			to.Field(i).Set(value.Addr())
		}
	}
	return a
}

// values validates the attributes of a request. A confined token may only set multi-attach. Any
// other attribute would override what the administrator has set on its directory.
func (a Attributes) values(s scope) (attr.Values, error) {
	values := attr.Values{}
	for i, f := range attributeFields {
		field := reflect.ValueOf(a).Field(i)
		if name, found := attributeOf(f.name); found && !field.IsNil() {
			values[name] = attributeText(field.Elem().Interface())
		}
	}
	if a.ReplicasMin != nil {
		if a.ReplicasNorm == nil {
			return nil, problem(admin.Invalid, "replicas_min requires replicas_norm")
		}
		values["replicas"] += fmt.Sprint(":", *a.ReplicasMin)
	}
	if s.confined() && a != (Attributes{MultiAttach: a.MultiAttach}) {
		return nil, problem(forbidden, "a confined token cannot set placement attributes, I/O limits, write_cache or trash; "+
			"they are inherited from its directory")
	}
	if _, err := values.Proto(); err != nil {
		return nil, problem(admin.Invalid, "%v", err)
	}
	return values, nil
}

// attributeText writes a value as set-attr takes it.
func attributeText(value any) string {
	switch value {
	case true:
		return "on"
	case false:
		return "off"
	}
	return fmt.Sprint(value)
}
