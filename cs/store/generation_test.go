package store

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

func TestGenerationsKeepTheirFormat(t *testing.T) {
	g := Generation{Admitted: 0x0102, Started: 3, Offered: []uint64{4, 5}, Before: 6, Renounced: true}
	const want = "01 01 00 00 00 00 00 00 02 01 00 00 00 00 00 00 03 00 00 00 00 00 00 00 06 00 00 00 00 00 00 00 04 00 00 00 00 00 00 00 05 00 00 00 00 00 00 00"
	if got := fmt.Sprintf("% x", g.encode()); got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if got, err := decodeGeneration(g.encode()); err != nil || !reflect.DeepEqual(got, g) {
		t.Errorf("%+v, %v", got, err)
	}
}

func FuzzDecodeGeneration(f *testing.F) {
	f.Add(Generation{Admitted: 7, Offered: []uint64{4}}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		g, err := decodeGeneration(b)
		if err != nil {
			wantErr(t, err, ErrFormat)
			return
		}
		if string(g.encode()) != string(b) {
			t.Fatalf("% x is not what encoding gives", b)
		}
	})
}

// After any number of starts without an admission, the store still knows the start that was
// admitted: the last one before them, or the first of them.
func TestAStoreKnowsTheStartThatWasAdmittedLast(t *testing.T) {
	g := Generation{}.Admit(1, 100)
	for token := uint64(2); token < 500; token++ {
		if g = g.Offer(token, int64(token)); !g.Knows(1) || !g.Knows(2) || !g.Knows(token) || len(g.Offered) > maxOffered || g.Before != 2 {
			t.Fatalf("after %d: %+v", token, g)
		}
	}
	if g = g.Admit(499, 90); g.Knows(1) || g.Knows(0) || !g.Knows(499) || g.Started != 100 {
		t.Errorf("%+v", g)
	}
}

// Each change gives the durable state a later date, whatever the clock says, and the date survives
// a restart.
func TestAChangedStoreHasALaterDate(t *testing.T) {
	s, m := memStore(t, idA)
	last := s.Changed()
	rises := func(what string, now int64) {
		t.Helper()
		if now <= last {
			t.Errorf("%s: %d after %d", what, now, last)
		}
		last = now
	}
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	rises("the first write into a chunk", s.Changed())
	must(t, s.SetGeneration(Generation{Admitted: 5}))
	rises("a generation", s.Changed())
	s.changed.Store(time.Now().Add(time.Hour).UnixMicro()) // the clock was an hour ahead
	must(t, s.SetGeneration(Generation{Admitted: 5}))
	rises("a change under another clock", s.Changed())
	must(t, s.Close())
	s = opened(t, m, "cs", Options{})
	if s.Found() <= last || s.Found() >= s.Changed() {
		t.Errorf("found %d after %d, now %d", s.Found(), last, s.Changed())
	}
	rises("a start", s.Changed())
	if g := s.Generation(); g.Admitted != 5 {
		t.Errorf("%+v", g)
	}
	must(t, s.Close())
	_, err := Repair(m, "cs", RepairOptions{}, func(string) {})
	must(t, err)
	was, err := readState(m, "cs")
	must(t, err)
	rises("its end", was.changed)
	if was.generation.Admitted != 5 {
		t.Errorf("%+v", was.generation)
	}
	m.Database("cs/state.db").Exists = false
	_, err = Repair(m, "cs", RepairOptions{}, func(string) {})
	must(t, err)
	if was, err = readState(m, "cs"); err != nil || !was.generation.Renounced {
		t.Errorf("a lost database recreated: %+v, %v", was.generation, err)
	}
}

func TestARenouncedStoreServesNothingByItself(t *testing.T) {
	for _, believe := range []bool{false, true} {
		s, m := memStore(t, idA, idB)
		must(t, write(s, idA, access, 0, pattern(1, bs)))
		must(t, s.Demote([]chunk.ID{idB}))
		must(t, s.Close())
		done, err := Renounce(m, "cs", believe)
		must(t, err)
		if done.Replicas != 1 || time.Since(done.As) > time.Minute {
			t.Errorf("%+v", done)
		}
		s = opened(t, m, "cs", Options{})
		if _, err := readAll(s, idA, access, 0, bs); err == nil {
			t.Error("it is read")
		}
		want := map[bool]State{false: Stale, true: InSync}[believe]
		if r := inventory(s)[idA]; r.State != want || r.Unverified != Outdated || !s.Generation().Renounced {
			t.Errorf("believe %t: %+v", believe, r)
		}
		err = s.ClearUnverified(idA, 2, 0, true, nobody)
		if !believe {
			wantErr(t, err, storeapi.ErrStaleReplica)
		} else {
			must(t, err)
			wantBytes(t, s, idA, storeapi.Access{Epoch: 1, Version: 2, Layer: 1}, 0, pattern(1, bs))
		}
		must(t, s.Close())
	}
}

func TestARenouncedStoreCanBeBelievedLater(t *testing.T) {
	s, m := memStore(t, idA, idB)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, s.Quarantine(idB))
	must(t, s.Close())
	for _, believe := range []bool{false, true} {
		_, err := Renounce(m, "cs", believe)
		must(t, err)
	}
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	if all := inventory(s); all[idA].State != InSync || all[idA].Unverified != Outdated || all[idB].State != Stale {
		t.Errorf("%+v", all)
	}
}
