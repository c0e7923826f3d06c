package activity

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"pstorage/meta/metapb"
)

func TestAveragesAreOfTheLast20Seconds(t *testing.T) {
	var m Meter
	var c Counters
	now := time.Now()
	look := func(longest time.Duration) *metapb.IO {
		now = now.Add(time.Second)
		return m.Look(now, c, longest)
	}
	if got := look(0); !Idle(got) {
		t.Errorf("the first report has %v", got)
	}
	for i := range 30 { // 10 reads a second of 4 KiB, which take 2 ms, and a slow one at first
		c.Reads += 10
		c.ReadBytes += 10 << 12
		c.Time += 20 * time.Millisecond
		longest := 3 * time.Millisecond
		if i == 0 {
			longest = time.Second
		}
		got := look(longest)
		want := &metapb.IO{ReadBytes: 10 << 12, Reads: 10, LatencyUs: 2000, LatencyMaxUs: 1e6}
		if i >= 20 {
			want.LatencyMaxUs = 3000
		}
		if !proto.Equal(got, want) {
			t.Fatalf("after %d s: %v, want %v", i+1, got, want)
		}
	}
	for range 20 {
		look(0)
	}
	if got := look(0); !Idle(got) {
		t.Errorf("after 20 s without requests: %v", got)
	}
}

// However often a daemon looks, its window keeps few counters, and the average is over no less than
// Span once that much time has passed.
func TestAWindowStaysSmall(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var w Window[int]
		start := time.Now()
		w.Add(start, 0)
		for i, at := 0, time.Duration(0); i < 100; i++ {
			at += time.Duration(rapid.IntRange(0, 3000).Draw(t, "ms")) * time.Millisecond
			before, seconds := w.Add(start.Add(at), int(at))
			if len(w.looks) > int(Span/step)+2 {
				t.Fatalf("%d counters", len(w.looks))
			}
			if span := time.Duration(seconds * 1e9); at >= Span && span < Span-time.Microsecond || max(int(at)-before-int(span), before+int(span)-int(at)) > 1000 {
				t.Fatalf("at %v: over %v since %v", at, span, time.Duration(before))
			}
		}
	})
}

func TestASumWeighsLatencies(t *testing.T) {
	got := Sum(nil, &metapb.IO{Reads: 30, LatencyUs: 100, LatencyMaxUs: 500, ReadBytes: 1}, &metapb.IO{Writes: 9, Flushes: 1, LatencyUs: 500, LatencyMaxUs: 9000})
	if want := (&metapb.IO{Reads: 30, Writes: 9, Flushes: 1, LatencyUs: 200, LatencyMaxUs: 9000, ReadBytes: 1}); !proto.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if got := Sum(nil, nil); got != nil {
		t.Errorf("%v of nothing", got)
	}
}
