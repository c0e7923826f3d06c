package targets

import (
	"slices"
	"testing"

	"google.golang.org/grpc/codes"

	"pstorage/meta/targetpb"
)

// running returns the node of a running target that allows two initiators.
func (r *registry) running(anyVolume bool) *nodeProcess {
	n := r.node('a')
	n.anyVolume = anyVolume
	r.create("t", "10.0.0.1", n.host)
	r.setInitiators(&targetpb.SetTargetRequest{Initiators: &targetpb.InitiatorList{Names: []string{"iqn.one", "iqn.two"}}})
	r.start("t")
	n.follow()
	return n
}

func (r *registry) setInitiators(in *targetpb.SetTargetRequest) *targetpb.Target {
	r.t.Helper()
	in.Name = "t"
	return ok[*targetpb.Target](r)(r.SetTarget(background, in))
}

func TestARemovedInitiatorIsEnforcedOnlyByTheNodesReport(t *testing.T) {
	bubble(t, func(r *registry) {
		n := r.running(true)
		changed := r.setInitiators(&targetpb.SetTargetRequest{RemoveInitiators: []string{"IQN.one"}, AddInitiators: []string{"iqn.three"}})
		if !slices.Equal(changed.Initiators, []string{"iqn.three", "iqn.two"}) {
			t.Errorf("initiators %q", changed.Initiators)
		}
		enforced := func() bool { _, x := r.status("t"); return x.GetEnforced() >= changed.Revision }
		if n.follow(); enforced() {
			t.Error("enforced because the node has the revision")
		}
		n.enforced = map[string]uint64{testTarget: changed.Revision}
		if n.sync(); !enforced() {
			t.Error("not enforced after the report")
		}
		if r.lead(); enforced() {
			t.Error("a new leader confirms it without a report")
		}
	})
}

func TestRemovingTheLastInitiatorAdmitsNone(t *testing.T) {
	bubble(t, func(r *registry) {
		r.running(true)
		for range 2 { // as after a lost reply
			if x := r.setInitiators(&targetpb.SetTargetRequest{RemoveInitiators: []string{"iqn.one", "iqn.two"}}); !slices.Equal(x.Initiators, []string{nobody}) {
				t.Errorf("initiators %q", x.Initiators)
			}
		}
		if x := r.setInitiators(&targetpb.SetTargetRequest{AddInitiators: []string{"iqn.one"}}); !slices.Equal(x.Initiators, []string{"iqn.one"}) {
			t.Errorf("initiators %q", x.Initiators)
		}
		r.setInitiators(&targetpb.SetTargetRequest{Initiators: &targetpb.InitiatorList{}})
		_, err := r.SetTarget(background, &targetpb.SetTargetRequest{Name: "t", RemoveInitiators: []string{"iqn.one"}})
		r.want(codes.FailedPrecondition, err)
	})
}
