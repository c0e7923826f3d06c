package attr

import (
	"os"
	"slices"
	"strings"
	"testing"

	"pstorage/meta/metapb"
)

// A row that parses one field and shows another would lose the attribute.
func TestEachAttributeIsShownAsItIsParsed(t *testing.T) {
	for _, a := range Table {
		for _, text := range append(slices.Clone(a.Choices), a.Example) {
			parsed, err := Values{a.Name: text}.Proto()
			pairs := NewView(parsed).Pairs()
			if err != nil || len(pairs) != min(len(text), 1) {
				t.Fatalf("%s=%s: %q, %v", a.Name, text, pairs, err)
			}
			values, err := Parse(pairs)
			if again, _ := values.Proto(); err != nil || !slices.Equal(NewView(again).Pairs(), pairs) {
				t.Errorf("%q is read back as %v: %v", pairs, again, err)
			}
		}
		if a.Usage == "" || a.Syntax == "" || a.Help == "" || a.Label == "" || a.Hint == "" || a.Example == "" && a.Choices == nil {
			t.Errorf("%s lacks a text", a.Name)
		}
	}
}

func TestEachFieldOfTheMessageHasARow(t *testing.T) {
	all := &metapb.Attributes{}
	for _, a := range Table {
		if err := a.parse(append(slices.Clone(a.Choices), a.Example)[0], all); err != nil {
			t.Error(err)
		}
	}
	m := all.ProtoReflect()
	for i := range m.Descriptor().Fields().Len() {
		if f := m.Descriptor().Fields().Get(i); !m.Has(f) {
			t.Errorf("Table lacks a row for %s", f.Name())
		}
	}
}

func TestTheHelmChartAcceptsEachAttribute(t *testing.T) {
	const path = "../csi/chart/values.schema.json"
	schema, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range Table {
		// The driver refuses multi-attach.
		if a.Name != "multi-attach" && !strings.Contains(string(schema), `"`+a.Name+`": {`) {
			t.Errorf("%s lacks the parameter %s", path, a.Name)
		}
	}
}

func TestInvalidValuesAreRefused(t *testing.T) {
	for _, v := range []Values{{"colour": ""}, {"replicas": "2:3"}, {"replicas": "17"}, {"tier": "4"}, {"chunk-size": "3M"}, {"failure-domain": "hut"}} {
		if _, err := v.Proto(); err == nil {
			t.Errorf("%v is accepted", v)
		}
	}
}

func TestOnlyDifferentValuesConflict(t *testing.T) {
	own := &metapb.Attributes{ReplicasNorm: 3, ReplicasMin: 2, Tier: 1}
	if Conflict(own, &metapb.Attributes{Tier: 1, ChunkSize: 1 << 20}) || Conflict(nil, own) ||
		!Conflict(own, &metapb.Attributes{ReplicasNorm: 3, ReplicasMin: 1}) {
		t.Error("want a conflict of the minimum alone")
	}
}
