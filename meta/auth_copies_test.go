package meta

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"

	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/trust"
)

// Each letter is a request: a is from the first boot, and so on; a dot is a minute.
func TestTwoMachinesWithOneIdentityAreFound(t *testing.T) {
	for name, c := range map[string]struct {
		seen  string
		found bool
	}{
		"one machine":                         {"aaa.aaa", false},
		"restarted, several times":            {"aa.bb.cc.dd.ee.ff", false},
		"reset to a snapshot with its memory": {"aa.bb.aa.aa", false},
		"a copy":                              {"aa.ba.ba", true},
		"a copy that comes seldom":            {"aaa.baa....b", true},
		"a copy, after a restart":             {"aa.bb.cbc", true},
		"a copy that has been off for long":   {"abab..........bbb", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			copies, node := &copiedNodes{}, trust.Identity{Node: uuid.NameSpaceDNS, Machine: "host7"}
			for _, step := range c.seen {
				if step == '.' {
					time.Sleep(time.Minute)
					continue
				}
				copies.note(node, string(step), "10.0.0."+string(step))
			}
			var found []string
			copies.conditions(nil, func(c health.Condition) { found = append(found, c.Object+" "+c.What) })
			if (len(found) > 0) != c.found {
				t.Errorf("%s: %q", name, found)
			}
		})
	}
}

func TestTheStatusNamesBothMachinesWithOneIdentity(t *testing.T) {
	c := foundWith(t, "secret", 1)
	original := c.joined(trust.Everything)
	clone := *original
	machines := []metapb.MetaClient{original.client(grpc.WithUserAgent(trust.AgentOf("1"))), clone.client(grpc.WithUserAgent(trust.AgentOf("2")))}
	await(t, "both are named", func() bool {
		var reply *metapb.StatusReply
		for _, m := range machines {
			var err error
			if reply, err = m.Status(within(t), &metapb.StatusRequest{}); err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range reply.Conditions {
			if c.Code == "node-duplicate" && c.Objects[0] == "host" && strings.Contains(c.What, "127.0.0.1, 127.0.0.1") {
				return true
			}
		}
		return false
	})
}
