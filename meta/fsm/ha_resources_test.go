package fsm

import (
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"pstorage/meta/fsm/fsmpb"
)

func joins(id string) *fsmpb.SetServingNode {
	return &fsmpb.SetServingNode{Id: id, Settings: &fsmpb.NodeSettings{Name: id + ".example"}}
}

func goes(name string, generation uint64, from, to string) *fsmpb.PlaceResource {
	return &fsmpb.PlaceResource{Name: name, Generation: generation, Event: &fsmpb.ResourceEvent{From: from, To: to, Why: "w"}}
}

func withParts(name string, parts ...*fsmpb.Part) *fsmpb.SetResource {
	return &fsmpb.SetResource{Name: name, Settings: &fsmpb.ResourceSettings{Parts: parts}}
}

func address(text string) *fsmpb.Part { return &fsmpb.Part{Kind: AddressPart, Name: text} }

// drawServing makes commands on few names, of which some fail.
func drawServing(t *rapid.T) any {
	node := rapid.SampledFrom([]string{"", "h", "n"}).Draw(t, "node")
	name := rapid.SampledFrom([]string{"", "r", "s", TargetResource + TargetPrefix + "t", ExportResource + "a"}).Draw(t, "resource")
	switch rapid.IntRange(0, 7).Draw(t, "serving") {
	case 0, 1:
		c := joins(node)
		c.Drained = new(rapid.Bool().Draw(t, "drained"))
		return c
	case 2:
		return &fsmpb.RemoveServingNode{Id: node}
	case 3, 4:
		return withParts(name, address(fmt.Sprint("10.0.0.", rapid.IntRange(1, 4).Draw(t, "ip"))))
	case 5:
		return &fsmpb.DeleteResource{Name: name}
	}
	return goes(name, rapid.Uint64Range(0, 3).Draw(t, "generation"), rapid.SampledFrom([]string{"", "h", "n"}).Draw(t, "from"), node)
}

// withServing returns a machine with two nodes and target "t" on the first.
func withServing(t *testing.T) *bench {
	b := newBench(t)
	b.level(t, servingLevel)
	mustDo(t, b, joins("a"))
	mustDo(t, b, joins("b"))
	target := aTarget("t", "10.0.0.1")
	target.Host = "a"
	must[*fsmpb.Target](t, b, &fsmpb.CreateTarget{Target: target})
	return b
}

func (b *bench) resources(t *testing.T) (out map[string]string) {
	t.Helper()
	out = map[string]string{}
	err := b.View(func(v *View) error {
		for _, r := range v.Resources() {
			out[r.Name] = fmt.Sprint(r.Node, " ", r.Generation)
		}
		return v.Check()
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

const theTarget = TargetResource + TargetPrefix + "t"

func TestTargetsOfNodesThatHaveJoinedAreResources(t *testing.T) {
	b := withServing(t)
	if got := b.resources(t); got[theTarget] != "a 0" || len(got) != 1 {
		t.Fatalf("%v", got)
	}
	r := must[*fsmpb.Resource](t, b, goes(theTarget, 0, "a", "b"))
	if r.Node != "b" || len(r.Events) != 1 || b.registeredOn(t, "t") != "b" || len(r.Settings.Parts) != 2 || !r.Settings.Stopped {
		t.Errorf("%v", r)
	}
	b.refused(t, goes(theTarget, 0, "a", "b"), ErrConflict)
	b.refused(t, goes(theTarget, 1, "b", "c"), ErrUnknownNode)
	mustDo(t, b, &fsmpb.RemoveServingNode{Id: "b"})
	if got := b.resources(t); len(got) != 0 || b.registeredOn(t, "t") != "b" {
		t.Errorf("%v", got)
	}
}

// The generation tells a decision that an administrator has registered the target elsewhere.
func TestRegisteringATargetElsewhereCounts(t *testing.T) {
	b := withServing(t)
	must[*fsmpb.Resource](t, b, goes(theTarget, 0, "a", "b"))
	var now *fsmpb.Target
	_ = b.View(func(v *View) (err error) { now, err = v.Target(TargetPrefix + "t"); return err })
	now = proto.CloneOf(now)
	now.Host = "a"
	must[*fsmpb.Target](t, b, &fsmpb.SetTarget{Revision: now.Revision, Target: now})
	if got := b.resources(t)[theTarget]; got != "a 2" {
		t.Errorf("%v", got)
	}
}

func TestAnAddressBelongsToOneResource(t *testing.T) {
	b := withServing(t)
	must[*File](t, b, &fsmpb.CreateNode{Path: "/v", Size: 1 << 30})
	must[*fsmpb.Resource](t, b, withParts("r", address("10.0.0.2/24%eth0")))
	export := exportOf("e", "/v")
	export.Export.Address = "10.0.0.3"
	must[*fsmpb.Export](t, b, export)
	for _, taken := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
		if taken != "10.0.0.2" {
			b.refused(t, withParts("r", address(taken)), ErrExists)
		}
		b.refused(t, withParts("s", address(taken+"/16")), ErrExists)
		if taken != "10.0.0.1" {
			b.refused(t, &fsmpb.CreateTarget{Target: aTarget("u", taken)}, ErrExists)
		}
		other := exportOf("f", "/v")
		other.Export.Address = taken + ":10809"
		b.refused(t, other, ErrExists)
	}
	if got := b.resources(t); got["nbd:e"] != " 0" || len(got) != 3 {
		t.Errorf("%v", got)
	}
	for _, bad := range []*fsmpb.Part{address("10.0.0"), address("0.0.0.0"), address("10.0.0.9:80"),
		{Kind: MountPart, Name: "/v"}, {Kind: lastPart + 1, Name: "x"}, {Kind: UnitPart}} {
		b.refused(t, withParts("s", bad), ErrInvalid)
	}
}

func TestTheLastEventsOfAResourceAreKept(t *testing.T) {
	b := withServing(t)
	for i := range uint64(KeptEvents + 3) {
		from, to := "a", "b"
		if i%2 == 1 {
			from, to = to, from
		}
		r := must[*fsmpb.Resource](t, b, goes(theTarget, i, from, to))
		if last := r.Events[len(r.Events)-1]; last.Generation != i+1 || len(r.Events) != min(int(i)+1, KeptEvents) {
			t.Fatalf("%v", r)
		}
	}
}

func TestServingNeedsTheLevel(t *testing.T) {
	b := newBench(t)
	b.level(t, servingLevel-1)
	b.refused(t, joins("a"), ErrLevel)
	export := exportOf("e", "/v")
	export.Export.Address = "10.0.0.3"
	b.refused(t, export, ErrLevel)
}

// Every later version has to read the nodes and resources in the log and in the state.
func TestTheFormatOfResourcesIsPinned(t *testing.T) {
	event := &fsmpb.ResourceEvent{Time: 7, From: "a", To: "b", Why: "w", Generation: 3, Kind: Planned}
	settings := &fsmpb.ResourceSettings{Parts: []*fsmpb.Part{{Kind: MountPart, Name: "/v", At: "/srv", Type: "ext4", Options: "ro"}, address("10.0.0.1")},
		Nodes: []string{"a"}, Priority: -1, Role: "x", Stopped: true}
	node := &fsmpb.NodeSettings{Name: "n", Roles: []string{"iscsi"}, Priority: -1, Joined: 7}
	attendance := &fsmpb.Attendance{Client: []byte{1}, Incarnation: 2, Addresses: []string{"10.0.0.9"}}
	var have strings.Builder
	for _, m := range []proto.Message{
		&fsmpb.SetServingNode{Id: "a", Settings: node, Drained: new(true), Attendance: attendance},
		&fsmpb.ServingNode{Id: "a", Settings: node, Drained: true, Attendance: attendance},
		&fsmpb.SetResource{Name: "r", Settings: settings, Create: true},
		&fsmpb.PlaceResource{Name: "r", Generation: 2, Event: event, Broken: "b"},
		&fsmpb.Resource{Name: "r", Settings: settings, Node: "a", Generation: 3, Broken: "b", Events: []*fsmpb.ResourceEvent{event}},
		&fsmpb.Export{Name: "e", Address: "10.0.0.3"},
	} {
		b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&have, "%s\n%s", m.ProtoReflect().Descriptor().Name(), hex.Dump(b))
	}
	golden := "testdata/resources.golden"
	if *update {
		if err := os.WriteFile(golden, []byte(have.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if have.String() != string(want) {
		t.Errorf("the format has changed:\n%s, want\n%s", have.String(), want)
	}
}
