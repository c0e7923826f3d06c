package files

import (
	"sync"
	"sync/atomic"
	"testing"

	"pstorage/blockstore/block"
)

func TestARequestThatIsAloneIsSubmittedAtOnce(t *testing.T) {
	var g gatherer
	for range 2 * gatherFrom {
		g.waiting = []*block.Request{{}} // whoever joined these would leave the work to their goroutine
		submitted := 0
		g.begin([]*block.Request{{}}, func(batch []*block.Request) { submitted += len(batch) })
		g.end()
		if submitted != 1 {
			t.Fatalf("%d requests were submitted", submitted)
		}
	}
}

func TestRequestsThatComeTogetherAreOneBatch(t *testing.T) {
	var g gatherer
	g.inProgress.Store(gatherFrom)
	if !g.join([]*block.Request{{}}) {
		t.Fatal("the first request waits for another")
	}
	g.begin([]*block.Request{{}, {}}, func([]*block.Request) { t.Error("the later ones went by themselves") })
	if all := g.take(); len(all) != 3 {
		t.Errorf("a batch of %d requests", len(all))
	}
}

func TestEachGatheredRequestIsSubmittedOnce(t *testing.T) {
	const goroutines, each = 32, 200
	var g gatherer
	g.inProgress.Store(gatherFrom)
	var submitted [goroutines * each]atomic.Int32
	count := func(batch []*block.Request) {
		for _, r := range batch {
			submitted[r.Offset].Add(1)
		}
	}
	var all sync.WaitGroup
	for i := range int64(goroutines) {
		all.Go(func() {
			for j := range int64(each) {
				g.begin([]*block.Request{{Offset: i*each + j}}, count)
				g.end()
			}
		})
	}
	all.Wait()
	for i := range submitted {
		if n := submitted[i].Load(); n != 1 {
			t.Fatalf("request %d was submitted %d times", i, n)
		}
	}
}
