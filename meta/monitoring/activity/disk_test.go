package activity

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/metapb"
)

// Reads, merged, sectors, ms; writes, merged, sectors, ms; in flight, busy ms, queued ms; and what
// newer kernels add.
const (
	statBefore = "100 0 800 500 1000 10 16000 2000 0 3000 2500"
	statNow    = "   300  0 2400 1500 2000 10 24000 7000 3 13000 42500 0 0 0 0 7 9\n"
)

func TestTheLoadOfADiskIsComputedFromTheKernelsCounters(t *testing.T) {
	var m DiskMeter
	start := time.Now()
	if got := m.Load(start, statBefore); !proto.Equal(got, &metapb.DiskLoad{}) {
		t.Errorf("%v at the start", got)
	}
	load := &metapb.DiskLoad{Busy: 0.5, Queue: 2, ReadUs: 5000, WriteUs: 5000, ReadBytes: 1600 * 512 / 20, WriteBytes: 8000 * 512 / 20}
	if got := m.Load(start.Add(Span), statNow); !proto.Equal(got, load) {
		t.Errorf("%v, want %v", got, load)
	}
	traffic := &metapb.DiskTraffic{Busy: 0.5, Transfers: 60, LatencyUs: 5000, Bytes: 9600 * 512 / 20}
	if got := m.Traffic(start.Add(Span), statNow); !proto.Equal(got, traffic) {
		t.Errorf("%v, want %v", got, traffic)
	}
	if got := m.Load(start, "no counters"); got != nil {
		t.Errorf("%v was read from nothing", got)
	}
}

func TestTimesOfADiskThatWrapAroundMakeNoPeak(t *testing.T) {
	var m DiskMeter
	start := time.Now()
	m.Traffic(start, "100 0 0 4294967290 0 0 0 0 0 0 0")
	if got := m.Traffic(start.Add(Span), "110 0 0 4 0 0 0 0 0 0 0"); got.LatencyUs != 1000 {
		t.Errorf("10 reads took 10 ms, and each %d µs", got.LatencyUs)
	}
}
