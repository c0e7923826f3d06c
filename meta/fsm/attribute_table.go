package fsm

import (
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// attributeTable describes the attributes. Conversion, inheritance, override, removal and levels
// are derived from it. CONTRIBUTING.md explains how to add one.
var attributeTable = []attribute{
	{"replicas", placementGroup, FirstLevel, "", []attributeField{
		field(func(a *stored) *uint32 { return &a.Norm }, func(a *sent) *uint32 { return &a.ReplicasNorm }, func(r *resolved) *uint32 { return &r.Norm }),
		field(func(a *stored) *uint32 { return &a.Min }, func(a *sent) *uint32 { return &a.ReplicasMin }, func(r *resolved) *uint32 { return &r.Min })}},
	{"failure-domain", placementGroup, FirstLevel, "", fields(
		func(a *stored) *string { return &a.FailureDomain },
		func(a *sent) *string { return &a.FailureDomain },
		func(r *resolved) *string { return &r.Domain })},
	{"chunk-size", creationGroup, FirstLevel, "", fields(
		func(a *stored) *uint64 { return &a.ChunkSize },
		func(a *sent) *uint64 { return &a.ChunkSize },
		func(r *resolved) *uint64 { return &r.ChunkSize })},
	{"tier", placementGroup, FirstLevel, "", fields(
		func(a *stored) *uint32 { return &a.Tier },
		func(a *sent) *uint32 { return &a.Tier },
		func(r *resolved) *uint32 { return &r.Tier })},
	{"encoding", placementGroup, PackLevel, "erasure coding or compression", fields(
		func(a *stored) *string { return &a.Encoding },
		func(a *sent) *string { return &a.Encoding },
		func(r *resolved) *string { return &r.Encoding })},
	{"compression", placementGroup, PackLevel, "erasure coding or compression", fields(
		func(a *stored) *string { return &a.Compression },
		func(a *sent) *string { return &a.Compression },
		func(r *resolved) *string { return &r.Compression })},
	{"multi-attach", servingGroup, provisioningLevel, limitsFeature, fields(
		func(a *stored) *uint32 { return &a.MultiAttach },
		func(a *sent) *uint32 { return &a.MultiAttach },
		func(r *resolved) *uint32 { return &r.message.MultiAttach })}, // Serving has a bool: see fillStructs
	{"max-iops", servingGroup, provisioningLevel, limitsFeature, fields(
		func(a *stored) *uint64 { return &a.MaxIops },
		func(a *sent) *uint64 { return &a.MaxIops },
		func(r *resolved) *uint64 { return &r.MaxIOPS })},
	{"max-bandwidth", servingGroup, provisioningLevel, limitsFeature, fields(
		func(a *stored) *uint64 { return &a.MaxBandwidth },
		func(a *sent) *uint64 { return &a.MaxBandwidth },
		func(r *resolved) *uint64 { return &r.MaxBandwidth })},
	{"burst-iops", servingGroup, provisioningLevel, limitsFeature, fields(
		func(a *stored) *uint64 { return &a.BurstIops },
		func(a *sent) *uint64 { return &a.BurstIops },
		func(r *resolved) *uint64 { return &r.BurstIOPS })},
	{"burst-bandwidth", servingGroup, provisioningLevel, limitsFeature, fields(
		func(a *stored) *uint64 { return &a.BurstBandwidth },
		func(a *sent) *uint64 { return &a.BurstBandwidth },
		func(r *resolved) *uint64 { return &r.BurstBandwidth })},
	{"burst-seconds", servingGroup, provisioningLevel, limitsFeature, fields(
		func(a *stored) *uint32 { return &a.BurstSeconds },
		func(a *sent) *uint32 { return &a.BurstSeconds },
		func(r *resolved) *uint32 { return &r.BurstSeconds })},
	{"trash", servingGroup, TrashLevel, "the trash", fields(
		func(a *stored) *uint32 { return &a.Trash },
		func(a *sent) *uint32 { return &a.Trash },
		func(r *resolved) *uint32 { return &r.Trash })},
	{"write-cache", servingGroup, WriteCacheLevel, "write-cache", fields(
		func(a *stored) *uint32 { return &a.WriteCache },
		func(a *sent) *uint32 { return &a.WriteCache },
		func(r *resolved) *uint32 { return &r.WriteCache })},
}

// limitsFeature names the attributes of provisioningLevel in messages.
const limitsFeature = "multi-attach or I/O limits"

// attribute is a row of attributeTable.
type attribute struct {
	name    string // in SetAttributes.inherit, so it is part of the format
	group   attributeGroup
	level   uint64 // at which it can be set
	feature string // what a client calls it while the cluster is below that level
	// fields are inherited and removed together. The attribute is set unless the first is zero.
	fields []attributeField
}

type attributeGroup int

const (
	placementGroup attributeGroup = iota // in Policy; it decides where and how data is stored
	creationGroup                        // in Policy; a volume keeps the value that it was created with
	servingGroup                         // in Serving
)

// The forms of the attributes. Mirrors have one more, which convert derives by field numbers.
type (
	stored = fsmpb.Attributes  // in commands and in the state
	sent   = metapb.Attributes // in calls

	// resolved has effective attributes as a message and as structs. Both share one allocation,
	// because each would escape to the heap through the functions of the table.
	resolved struct {
		message stored
		Policy
		Serving
	}
)

// attributeField is a field in each form.
type attributeField interface {
	isSet(*stored) bool
	copy(to, from *stored)
	receive(to *stored, from *sent)
	send(to *sent, from *stored)
	toStructs(*resolved)
	toMessage(*resolved)
}

type typedField[T comparable] struct {
	stored   func(*stored) *T
	sent     func(*sent) *T
	resolved func(*resolved) *T
}

func field[T comparable](inState func(*stored) *T, inCall func(*sent) *T, inStructs func(*resolved) *T) attributeField {
	return &typedField[T]{inState, inCall, inStructs}
}

// fields returns the fields of an attribute that has only one.
func fields[T comparable](inState func(*stored) *T, inCall func(*sent) *T, inStructs func(*resolved) *T) []attributeField {
	return []attributeField{field(inState, inCall, inStructs)}
}

func (f *typedField[T]) isSet(a *stored) bool {
	var zero T
	return *f.stored(a) != zero
}

func (f *typedField[T]) copy(to, from *stored)          { *f.stored(to) = *f.stored(from) }
func (f *typedField[T]) receive(to *stored, from *sent) { *f.stored(to) = *f.sent(from) }
func (f *typedField[T]) send(to *sent, from *stored)    { *f.sent(to) = *f.stored(from) }
func (f *typedField[T]) toStructs(r *resolved)          { *f.resolved(r) = *f.stored(&r.message) }
func (f *typedField[T]) toMessage(r *resolved)          { *f.stored(&r.message) = *f.resolved(r) }

// allAttributeFields has the fields of all rows.
var allAttributeFields = func() (all []attributeField) {
	for _, row := range attributeTable {
		all = append(all, row.fields...)
	}
	return all
}()

// noAttributes stands in for a nil message. It is never changed.
var noAttributes stored

func (row *attribute) isSet(a *stored) bool { return a != nil && row.fields[0].isSet(a) }

func (row *attribute) copy(to, from *stored) {
	if from == nil {
		from = &noAttributes
	}
	for _, f := range row.fields {
		f.copy(to, from)
	}
}

func attributeNamed(name string) *attribute {
	if i := slices.IndexFunc(attributeTable, func(row attribute) bool { return row.name == name }); i >= 0 {
		return &attributeTable[i]
	}
	return nil
}

// inherit fills the attributes that a does not set from b.
func inherit(a, b *fsmpb.Attributes) {
	for i := range attributeTable {
		if row := &attributeTable[i]; row.isSet(b) && !row.isSet(a) {
			row.copy(a, b)
		}
	}
}

// override returns a, changed by the attributes that b sets.
func override(a, b *fsmpb.Attributes) *fsmpb.Attributes {
	out := &fsmpb.Attributes{}
	inherit(out, b)
	inherit(out, a)
	return out
}

// copy replaces the attributes of the group, and returns to.
func (g attributeGroup) copy(to, from *stored) *stored {
	for i := range attributeTable {
		if row := &attributeTable[i]; row.group == g {
			row.copy(to, from)
		}
	}
	return to
}

// setsServing reports whether an attribute of Serving is set.
func setsServing(a *fsmpb.Attributes) bool {
	for i := range attributeTable {
		if row := &attributeTable[i]; row.group == servingGroup && row.isSet(a) {
			return true
		}
	}
	return false
}

// fillStructs sets Policy and Serving from the message.
func (r *resolved) fillStructs() *resolved {
	for _, f := range allAttributeFields {
		f.toStructs(r)
	}
	r.MultiAttach = r.message.MultiAttach == metapb.MultiAttachOn
	return r
}

// resolve converts effective attributes to structs.
func resolve(effective *fsmpb.Attributes) *resolved {
	r := &resolved{}
	inherit(&r.message, effective)
	return r.fillStructs()
}

// effectiveMessage is the inverse of resolve.
func effectiveMessage(p Policy, s Serving) *fsmpb.Attributes {
	r := &resolved{Policy: p, Serving: s}
	for _, f := range allAttributeFields {
		f.toMessage(r)
	}
	if r.message.MultiAttach = metapb.MultiAttachOff; s.MultiAttach {
		r.message.MultiAttach = metapb.MultiAttachOn
	}
	return &r.message
}

// AttributesIn converts the attributes of a request, which may be nil, for a command.
func AttributesIn(from *metapb.Attributes) *fsmpb.Attributes {
	to := &stored{}
	if from != nil {
		for _, f := range allAttributeFields {
			f.receive(to, from)
		}
	}
	return to
}

// AttributesOut converts stored attributes, which may be nil, for a reply.
func AttributesOut(from *fsmpb.Attributes) *metapb.Attributes {
	to := &sent{}
	if from != nil {
		for _, f := range allAttributeFields {
			f.send(to, from)
		}
	}
	return to
}

// LevelToSet returns the level that a cluster needs for the attributes of a request. Above
// FirstLevel, it also names the feature that needs it.
func LevelToSet(request *metapb.Attributes) (level uint64, feature string) {
	level = FirstLevel
	a := AttributesIn(request)
	for _, row := range attributeTable {
		if row.isSet(a) && row.level > level {
			level, feature = row.level, row.feature
		}
	}
	return level, feature
}
