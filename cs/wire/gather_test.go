package wire

import (
	"bytes"
	"sync/atomic"
	"testing"

	"pstorage/cs/storeapi"
	"pstorage/cs/wire/wiretest"
)

// partlyCached is an engine in which reads at some offsets have to wait for the disk.
type partlyCached struct {
	*wiretest.Engine
	late    map[uint32]bool
	largest atomic.Int32 // reads that came together
}

func (e *partlyCached) ReadNow(reads []storeapi.Read) {
	e.largest.Store(max(e.largest.Load(), int32(len(reads)))) // one connection reads
	e.Engine.ReadNow(reads)
	for i := range reads {
		if r := &reads[i]; e.late[r.Off] {
			clear(r.Dst[:cap(r.Dst)])
			r.Err = storeapi.ErrWouldBlock
		}
	}
}

// Each reply is built in a place that has the most room it may need. Shorter and missing replies
// must not shift the data of others.
func TestReadsThatComeTogetherAreAnsweredEachByItself(t *testing.T) {
	engine := &partlyCached{late: map[uint32]bool{8192: true}}
	f := newFixture(t, func(cfg *ServerConfig) { engine.Engine, cfg.Engine = cfg.Engine.(*wiretest.Engine), engine })
	c := f.dial(Hello{})
	data := random(1, 64<<10)
	must(t, c, writeCall(4096, data))
	want := append(make([]byte, 4096), data...)

	stale := newCall(OpRead, 0, 4096)
	stale.Version = 4
	hole := newCall(OpRead, 128<<10, 4096)
	calls := []*Call{newCall(OpRead, 0, 8192), hole, newCall(OpRead, 8192, 4096), newCall(OpRead, 12288, 16384), stale, newCall(OpRead, 4096, 4096),
		writeCall(256<<10, data[:4096]), newCall(OpRead, 20480, 4096), newCall(OpPing, 0, 0), newCall(OpRead, 16384, 32768)}
	for round := 0; engine.largest.Load() < 5; round++ { // the requests may arrive in several reads
		if round == 1000 {
			t.Fatalf("at most %d reads of %d are done together", engine.largest.Load(), len(calls))
		}
		do(c, calls...)
		for i, call := range calls {
			switch {
			case call == stale:
				if call.Status != StaleVersion || call.Aux0 != 5 {
					t.Errorf("a read at another version: %v, %d", call.Status, call.Aux0)
				}
			case call.Err != nil || call.Status != OK:
				t.Errorf("call %d: %v, %v", i, call.Err, call.Status)
			case call == hole:
				if !bytes.Equal(call.Dst, make([]byte, 4096)) {
					t.Error("a hole is not empty")
				}
			case call.Op == OpRead && !bytes.Equal(call.Dst, want[call.Offset:][:call.Length]):
				t.Errorf("call %d: other data", i)
			}
		}
	}
}
