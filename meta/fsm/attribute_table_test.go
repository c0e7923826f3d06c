package fsm

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// filled sets each field of a message to a value that depends on its number and on a seed.
func filled[M proto.Message](message M, seed uint32) M {
	m := message.ProtoReflect()
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		n := uint32(f.Number()) + seed
		m.Set(f, protoreflect.ValueOf(map[protoreflect.Kind]any{
			protoreflect.Uint32Kind: n, protoreflect.Uint64Kind: uint64(n), protoreflect.StringKind: string(rune(n))}[f.Kind()]))
	}
	return message
}

func alone(row attribute, from *fsmpb.Attributes) *fsmpb.Attributes {
	a := &fsmpb.Attributes{}
	row.copy(a, from)
	return a
}

func TestEveryFormHasEveryAttribute(t *testing.T) {
	all, request := filled(&fsmpb.Attributes{}, 0), filled(&metapb.Attributes{}, 0)
	if got := AttributesIn(request); !proto.Equal(got, all) {
		t.Errorf("attributeTable or metapb.Attributes lacks a field, or numbers it differently: got %v, want %v", got, all)
	}
	if got := AttributesOut(all); !proto.Equal(got, request) {
		t.Errorf("attributeTable or fsmpb.Attributes lacks a field: got %v, want %v", got, request)
	}
	for _, all.MultiAttach = range []uint32{metapb.MultiAttachOff, metapb.MultiAttachOn} {
		r := resolve(all)
		if got := effectiveMessage(r.Policy, r.Serving); !proto.Equal(got, all) {
			t.Errorf("Policy and Serving lose an attribute: got %v, want %v", got, all)
		}
	}
	for _, row := range attributeTable {
		a, ofEachSite := alone(row, all), row.name == "encoding" || row.name == "compression"
		mirrored := convert[fsmpb.Attributes](convert[mirrorpb.Attributes](a))
		if proto.Equal(mirrored, a) == ofEachSite {
			t.Errorf("%s: mirrorpb.Attributes carries %v of %v", row.name, mirrored, a)
		}
		if r := resolve(a); (r.Serving != Serving{}) != (row.group == servingGroup) {
			t.Errorf("%s is in the wrong group", row.name)
		}
	}
}

func TestEachAttributeIsInheritedAndRemovedAlone(t *testing.T) {
	above, own := filled(&fsmpb.Attributes{}, 0), filled(&fsmpb.Attributes{}, 1000)
	for _, row := range attributeTable {
		want := proto.CloneOf(above)
		proto.Merge(want, alone(row, own))
		if got := override(above, alone(row, own)); !proto.Equal(got, want) || proto.Equal(got, above) {
			t.Errorf("overriding %s: got %v, want %v", row.name, got, want)
		}
		kept, err := withoutOwn(&fsmpb.Node{Directory: true, Own: want}, []string{row.name})
		if err != nil || row.isSet(kept) || !proto.Equal(override(alone(row, above), kept), above) {
			t.Errorf("removing %s: %v, %v", row.name, kept, err)
		}
	}
	if got := override(&fsmpb.Attributes{Norm: 3, Min: 2}, &fsmpb.Attributes{Norm: 1}); got.Min != 0 {
		t.Errorf("the minimum was inherited without its replica count: %v", got)
	}
}

// A server that does not know an attribute would apply a command differently.
func TestTheLevelOfAnAttributeIsThatOfItsCommands(t *testing.T) {
	levelOf := func(c *fsmpb.SetAttributes) uint64 {
		return LevelOf(&fsmpb.Command{Command: &fsmpb.Command_SetAttributes{SetAttributes: c}})
	}
	for _, row := range attributeTable {
		a := alone(row, filled(&fsmpb.Attributes{}, 0))
		level, feature := LevelToSet(AttributesOut(a))
		if want := levelOf(&fsmpb.SetAttributes{Attributes: a}); level != want || (feature == "") != (level == FirstLevel) {
			t.Errorf("%s has the level %d and the feature %q, but setting it needs level %d", row.name, level, feature, want)
		}
		if got := levelOf(&fsmpb.SetAttributes{Inherit: []string{row.name}}); got != max(level, InheritLevel) {
			t.Errorf("removing %s needs level %d", row.name, got)
		}
	}
}

func TestInheritanceAllocatesOnlyItsResult(t *testing.T) {
	own, tx := filled(&fsmpb.Attributes{}, 0), &txn{}
	f := &File{Policy: tx.inherited(own, 0).Policy}
	var got []float64
	for _, run := range []func(){func() { tx.inherited(own, 0) }, func() { f.Effective() }, func() { override(own, own) }, func() { AttributesOut(own) }} {
		got = append(got, testing.AllocsPerRun(10, run))
	}
	if slices.Max(got) > 1 {
		t.Errorf("allocations: %v", got)
	}
}
