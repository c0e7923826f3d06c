package views

import (
	"testing"

	"pstorage/meta/hapb"
)

func TestTheLeadersHostIsMarkedIfItConnectsFromAnotherAddress(t *testing.T) {
	node := func(id string, networks ...string) *hapb.Node {
		return &hapb.Node{Id: id, Address: "10.0.0.100:40000", Links: &hapb.Links{Links: []*hapb.Link{{Networks: networks}}}}
	}
	view := NewHA(&hapb.StatusReply{Leader: "10.0.0.1:2510", Nodes: []*hapb.Node{
		node("a", "10.0.0.100/24", "10.0.0.1/24"), node("b", "10.0.0.11/24")}}, "pcs1", "a")
	if !view.Nodes[0].Deciding || view.Nodes[1].Deciding {
		t.Errorf("only node a runs the leader: %+v", view.Nodes)
	}
}
