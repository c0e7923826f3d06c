package main

import (
	"testing"
	"time"

	"pstorage/target/vhost/vhosttest"
)

func TestRatiosArePairedByRound(t *testing.T) {
	// The ratio of the medians would be 3, and the last round has no partner.
	if got := (series{10, 60, 60, 99}).over(series{5, 20, 60}).withRange(); got != "2.00 (1.00-3.00)" {
		t.Errorf("the ratio is %s", got)
	}
}

func TestColdReadsStopAfterOnePass(t *testing.T) {
	const blocks = 100
	p, count := newPattern(coldRead, blocks<<12, time.Now().Add(time.Hour)), 0
	for r, more := p.next(0); more && count <= blocks; r, more = p.next(0) {
		if count++; r.Type != vhosttest.Read || r.Offset+r.Length > blocks<<12 {
			t.Fatalf("request %d is %+v", count, r)
		}
	}
	if count != blocks {
		t.Errorf("%d reads instead of %d", count, blocks)
	}
}

func TestFlushesRepeatUntilOneCompletes(t *testing.T) {
	p := newPattern(fsync32, 1<<30, time.Now().Add(time.Hour))
	expect := func(slot int, kind uint32) {
		t.Helper()
		if r, _ := p.next(slot); r.Type != kind {
			t.Fatalf("slot %d gets type %d instead of %d", slot, r.Type, kind)
		}
	}
	for slot := range 32 {
		expect(slot, vhosttest.Write)
	}
	for slot := range 2 {
		p.done(slot)
		expect(slot, vhosttest.Flush)
	}
	p.done(0)
	expect(0, vhosttest.Write)
}
