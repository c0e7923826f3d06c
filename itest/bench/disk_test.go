package main

import (
	"slices"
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

var never = time.Now().AddDate(1, 0, 0)

func TestColdReadsVisitEachBlockOnce(t *testing.T) {
	const blocks = 100
	for j, stride := range map[job]int64{coldRead: 4096, streamRead: 1 << 20, wideRead: wideStride} {
		p, seen := newPattern(j, blocks*stride), map[int64]bool{}
		for r, more := p.next(0, never); more; r, more = p.next(0, never) {
			if r.Type != vhosttest.Read || r.Offset%stride != 0 || r.Offset >= blocks*stride || seen[r.Offset] {
				t.Fatalf("%v: request %d is %+v", j, len(seen), r)
			}
			seen[r.Offset] = true
		}
		if len(seen) != blocks {
			t.Errorf("%v: %d reads instead of %d", j, len(seen), blocks)
		}
	}
}

func TestOneFlushFollowsEachBatchOfWrites(t *testing.T) {
	for _, j := range []job{fsync32, manyLogs} {
		p := newPattern(j, 1<<20)
		for i := 1; i <= 3*(j.fsync+1); i++ {
			if r, _ := p.next(0, never); (r.Type == vhosttest.Flush) != (i%(j.fsync+1) == 0) {
				t.Fatalf("%v: request %d is %+v", j, i, r)
			}
			p.done(0)
		}
		if w, want := workOf([]*pattern{p, p}), int64(6*j.fsync); w.requests != want || w.writes != want {
			t.Errorf("%v: two volumes with three batches each sum up to %+v", j, w)
		}
	}
}

func TestCountsAreJudged(t *testing.T) {
	w := work{requests: 10, writes: 3, consumed: counters{switches: 170, diskFlushes: 3, diskReads: 7 << 12}}
	c := comparison{ours: &site{outcomes: map[job][]outcome{mixed: {{counts: w.counts(mixed)}}}}}
	cells, verdicts := c.countCells(row{job: mixed, limits: counts{switches: 16, diskWrites: 4, diskFlushes: 1}})
	want := []string{"-", "17.0", "1.00", "-", "1.00", "16 switches: MISSED", "4 written B/B: not counted", "1 flushes/write: ok"}
	if got := slices.Concat(cells, verdicts); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSitesRunOnlyTheirRows(t *testing.T) {
	sites := config{baseline: "old", password: true}.sitesFor(layout{raw: true, ceph: true}, diskRows)
	for j, want := range map[job][]string{
		streamRead: {baselineName, plainName, rawName, cephName},
		manyLogs:   {baselineName, cephName},
		lunCached:  {baselineName},
		wideRead:   {baselineName},
	} {
		var got []string
		for _, turn := range turnsOf([]job{j}, sites)[1:] {
			got = append(got, turn.site.name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%v is compared with %v instead of %v", j, got, want)
		}
	}
}

func TestEachTargetUsesItsOwnDivisor(t *testing.T) {
	c := comparison{ours: &site{outcomes: map[job][]outcome{lunWrite: {{iops: 60}}, lunCached: {{iops: 100}}}}, others: []*site{
		{name: plainName, outcomes: map[job][]outcome{lunWrite: {{iops: 80}}}},
		{name: baselineName, outcomes: map[job][]outcome{lunWrite: {{iops: 30}}}},
	}}
	r := row{job: lunWrite, timesBaseline: 2, timesPlain: .85, reference: lunCached, referenceName: "cached", timesReference: .7}
	want := []string{"2x: ok", "0.85x plain: MISSED", "0.7x cached: MISSED"}
	if got := c.verdicts(r, c.figures(r, r.value)); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
