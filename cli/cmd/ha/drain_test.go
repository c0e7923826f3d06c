package ha_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cli/clitest"
	"pstorage/cli/cmd/ha"
	"pstorage/meta/hapb"
)

func TestDrainSucceedsOnlyWhenTheResourcesAreServedElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &hapb.Node{Id: "id-1", Name: "host1", Status: hapb.Node_DRAINED}
		moved := &hapb.Resource{Name: "r", Node: "id-2", Reason: "the volume is in use", Events: []*hapb.Event{{From: "host1", To: "host2"}}}
		fake := &clitest.FakeHA{Nodes: []*hapb.Node{node}, Resources: []*hapb.Resource{{Name: "unrelated", Status: hapb.Resource_BROKEN}, moved}}
		for _, moved.Status = range []hapb.Resource_Status{hapb.Resource_STARTING, hapb.Resource_BROKEN} {
			if _, err := ha.AwaitDrained(t.Context(), fake, node, time.Minute); err == nil || !strings.Contains(err.Error(), moved.Reason) {
				t.Errorf("%v: %v", moved.Status, err)
			}
		}
		moved.Status = hapb.Resource_ACTIVE
		if _, err := ha.AwaitDrained(t.Context(), fake, node, time.Minute); err != nil {
			t.Error(err)
		}
		node.Status, node.Resources = hapb.Node_SILENT, 1
		if _, err := ha.AwaitDrained(t.Context(), fake, node, time.Minute); err == nil {
			t.Error("a silent host that has a resource counts as drained")
		}
	})
}
