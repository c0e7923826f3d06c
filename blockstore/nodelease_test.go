package blockstore

import (
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/blocktest"
)

const nodeHold = 2 * time.Second

// withNode opens a volume on a node whose lease has just been confirmed.
func withNode(t *testing.T, test func(k *cluster, v *Volume, n *NodeLease)) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.open(t, OpenOptions{})
		defer k.end(v)
		n := v.c.NodeLease()
		n.Confirmed(n.Now(), nodeHold)
		n.Bind()
		if err := write(v, 0, 1); err != nil {
			t.Fatal(err)
		}
		test(k, v, n)
	})
}

// R1node: the volume's own lease is renewed all the time.
func TestVolumesStopWithTheirNode(t *testing.T) {
	withNode(t, func(_ *cluster, v *Volume, n *NodeLease) {
		time.Sleep(nodeHold)
		r := submit(v, blocktest.Read(0, 4096))
		if r.within(10 * time.Second) {
			t.Fatalf("a read was served when another node could have had the volume: %v", r.Err)
		}
		n.Confirmed(n.Now(), nodeHold)
		if !r.within(time.Second) || r.Err != nil {
			t.Errorf("the read does not go on: %v", r.Err)
		}
	})
}

// R1revived: while the node's lease was over, another client may have begun to get the volume.
func TestAnOldRenewalDoesNotCountWhenTheNodeLivesAgain(t *testing.T) {
	withNode(t, func(k *cluster, v *Volume, n *NodeLease) {
		sent := int64(n.Now())
		time.Sleep(nodeHold + renewInterval/2) // not at the instant of a regular renewal
		k.meta.set(func() { k.meta.down = true })
		n.Confirmed(n.Now(), time.Hour)
		n.grant(&v.lease, sent, fakeLease.Milliseconds()) // the answer comes late
		r := submit(v, blocktest.Read(0, 4096))
		if r.within(time.Second) {
			t.Errorf("a read was served before the volume's lease was renewed: %v", r.Err)
		}
		k.meta.set(func() { k.meta.down = false })
		if !r.within(2*renewInterval) || r.Err != nil {
			t.Errorf("the read does not go on: %v", r.Err)
		}
	})
}

func TestANodeThatLeavesHasItsVolumesLastByThemselves(t *testing.T) {
	withNode(t, func(_ *cluster, v *Volume, n *NodeLease) {
		time.Sleep(nodeHold)
		r := submit(v, blocktest.Read(0, 4096))
		n.Unbind()
		if !r.within(time.Second) || r.Err != nil {
			t.Errorf("the read does not go on: %v", r.Err)
		}
		time.Sleep(time.Minute)
		if err := holds(v, 0, 1); err != nil {
			t.Error(err)
		}
	})
}

func TestALateConfirmationShortensNoLease(t *testing.T) {
	withNode(t, func(_ *cluster, _ *Volume, n *NodeLease) {
		until := n.Until()
		n.Confirmed(n.Now()-time.Second, nodeHold)
		if n.Until() != until || !n.Valid() {
			t.Errorf("until %v, before %v", n.Until(), until)
		}
	})
}

// Confirmed may read the clock before the node's lease runs out, and extend it only afterwards.
func TestRequestsResumeAfterALapseThatOnlyTheyObserved(t *testing.T) {
	withNode(t, func(_ *cluster, v *Volume, n *NodeLease) {
		time.Sleep(nodeHold)
		r := submit(v, blocktest.Read(0, 4096))
		n.limit.Store(int64(n.Now() + time.Hour))
		if !r.within(2*renewInterval) || r.Err != nil {
			t.Errorf("the read did not resume: %v", r.Err)
		}
	})
}
