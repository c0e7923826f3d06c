package leader_test

import (
	"bytes"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metatest"
)

// attends notes that the leases of a client end with those of the node "n".
func attends(c *metatest.Cluster, letter byte, incarnation uint64) {
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_SetServingNode{SetServingNode: &fsmpb.SetServingNode{Id: "n", Settings: &fsmpb.NodeSettings{Name: "n"},
		Attendance: &fsmpb.Attendance{Client: bytes.Repeat([]byte{letter}, 16), Incarnation: incarnation}}}})
	c.Leader().BindClients()
}

// R1node: a node that is silent stops, so nobody has to wait for the longer leases on its volumes.
func TestALeaseEndsWithThatOfItsNode(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		attends(c, 'a', 1)
		for range 20 {
			c.Leader().HearNode("n")
			time.Sleep(leader.NodeLease - time.Millisecond)
			if ok, err := v.Renew(); !ok {
				t.Fatal(err)
			}
			_, err := c.Client('b', 1).TryOpen("/f")
			wantCode(t, err, codes.Unavailable)
		}
		time.Sleep(time.Millisecond)
		c.Client('b', 1).Open("/f")
	})
}

// A process that does not attend the leader, such as one of an earlier version, does not stop.
func TestALeaseOfAnotherProcessDoesNotEndWithTheNode(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		attends(c, 'a', 1)
		c.Client('a', 2).Open("/f")
		time.Sleep(leader.LeaseTime - time.Millisecond)
		_, err := c.Client('b', 1).TryOpen("/f")
		wantCode(t, err, codes.Unavailable)
	})
}

func TestANewLeaderTakesEveryNodeAsJustHeard(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		c.Client('a', 1).Open("/f")
		attends(c, 'a', 1)
		time.Sleep(leader.NodeLease)
		c.Lead()
		time.Sleep(leader.NodeLease - time.Millisecond)
		_, err := c.Client('b', 1).TryOpen("/f")
		wantCode(t, err, codes.Unavailable)
		time.Sleep(time.Millisecond)
		c.Client('b', 1).Open("/f")
	})
}

// R1taken: the node lives again while its volume is being given to another client.
func TestNobodyRenewsWhatIsGoingToAnotherNode(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		attends(c, 'a', 1)
		time.Sleep(leader.NodeLease)
		c.Before = func(cmd *fsmpb.Command) {
			if cmd.GetGrant() == nil {
				return
			}
			c.Leader().HearNode("n")
			if ok, err := v.Renew(); ok {
				t.Errorf("the holder has renewed its lease: %v", err)
			}
		}
		c.Client('b', 1).Open("/f")
	})
}
