package vhost

import (
	"testing"

	"pstorage/target/vhost/vhosttest"
)

func TestAChainMayFillTheLargestRing(t *testing.T) {
	const entries = 32768
	_, q := serve(t, newDisk()).connect(vhosttest.Options{QueueSize: entries, SlotBytes: vhosttest.PageSize})
	short := q.Prepare(nil, 0, read(0, 512))
	chain := descriptors{short[0]}
	for range entries - 2 {
		chain = append(chain, short[1])
		short[1].Next++
	}
	q.PutDescriptors(q.Table, append(chain, short[2])...)
	q.AddHead(0)
	if answers(t, q, 1); q.Status(0) != vhosttest.OK {
		t.Errorf("status %d", q.Status(0))
	}
}

func TestTheEventOfTheLogIsAccepted(t *testing.T) {
	g, _ := serve(t, newDisk()).connect(vhosttest.Options{})
	must(t, g.Send(setLogFD, nil))
}
