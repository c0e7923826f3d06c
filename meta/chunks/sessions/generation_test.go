package sessions

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

func TestAFolderIsToldFromCopiesOfIt(t *testing.T) {
	last := &fsmpb.Generation{Token: 5, Started: 500, Changed: 1000}
	for name, c := range map[string]struct {
		last *fsmpb.Generation
		now  *metapb.Generation
		want order
	}{
		"nothing is known":                        {nil, &metapb.Generation{Token: 9}, current},
		"a version that has no generations":       {nil, nil, current},
		"the same process":                        {last, &metapb.Generation{Token: 5, Changed: 1000}, current},
		"the same process, its machine set back":  {last, &metapb.Generation{Token: 5, Changed: 999}, earlier},
		"the same process, set back, unchanged":   {&fsmpb.Generation{Token: 5, Beats: 9}, &metapb.Generation{Token: 5, Known: []uint64{5}, Beats: 8}, earlier},
		"the next start":                          {last, &metapb.Generation{Token: 6, Known: []uint64{4, 5}, Changed: 1001}, later},
		"copied before the last start":            {last, &metapb.Generation{Token: 6, Known: []uint64{4}, Admitted: 400, Changed: 900}, earlier},
		"copied during it, before the last write": {last, &metapb.Generation{Token: 6, Known: []uint64{5}, Admitted: 500, Changed: 900}, earlier},
		"copied before there were generations":    {last, nil, earlier},
		"a copy that was accepted":                {last, &metapb.Generation{Token: 6, Renounced: true}, later},
		"the metadata have gone back":             {last, &metapb.Generation{Token: 8, Known: []uint64{7}, Admitted: 700, Changed: 2000}, later},
	} {
		if got := compare(c.last, c.now); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

// folders is a registry, with processes that ask for the place of server 1.
type folders struct {
	t        *testing.T
	r        *Registry
	recorded *fsmpb.Generation
}

// asks makes a process ask for the place; place stands for the folder that it uses. It returns the
// process's session, or the reason why it has none.
func (f *folders) asks(place, token uint64, known ...uint64) (*Session, error) {
	s := newSession(f.r, &metapb.Register{Id: 1, Incarnation: token, Generation: &metapb.Generation{Token: token,
		Started: int64(token), Known: known, Place: place, Changed: 1, Folder: string(rune('a' + place))}})
	if err := f.r.enter(s, f.recorded); err != nil {
		return nil, err
	}
	f.recorded = s.Generation()
	s.admitted.Store(true)
	return s, f.r.recordFolder(s)
}

func (f *folders) enters(place, token uint64, known ...uint64) *Session {
	f.t.Helper()
	s, err := f.asks(place, token, known...)
	if err != nil {
		f.t.Fatal(err)
	}
	return s
}

// told returns what the server has heard of copies since the last call.
func told(s *Session) (last *metapb.Duplicate) {
	for {
		select {
		case m := <-s.out:
			last = m.GetDuplicate()
		default:
			return last
		}
	}
}

func newFolders(t *testing.T) *folders {
	return &folders{t: t, r: NewRegistry(nil, slog.New(slog.DiscardHandler), func() {})}
}

// The copy was taken while the server ran, and misses nothing. Only the fact that both are up tells
// them apart.
func TestTwoCopiesThatAreBothUpAreToldApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFolders(t)
		original := f.enters(1, 10)
		for range 6 {
			if _, err := f.asks(2, 20, 10); !errors.Is(err, errMayRun) {
				t.Fatalf("beside the original: %v", err)
			}
			time.Sleep(HeartbeatEvery / 2)
			original.markSeen()
		}
		if m := told(original); !m.GetRenew() || m.Folder != "c" {
			t.Fatalf("the original hears %v", m)
		}
		original = f.enters(1, 11, 10)
		original.End(ErrGone)
		f.r.leave(original)
		time.Sleep(time.Hour)
		if _, err := f.asks(2, 20, 10); !errors.As(err, new(*duplicateError)) {
			t.Fatalf("while the original is off: %v", err)
		}
		if d := f.r.Duplicates(); len(d) != 1 || d[0].Folder != "c" || d[0].Live {
			t.Errorf("%+v", d)
		}
		time.Sleep(copyGone + time.Second)
		if d := f.r.Duplicates(); len(d) != 0 {
			t.Errorf("it asks no more: %+v", d)
		}
		f.enters(1, 12, 11, 10)
	})
}

// A process on another machine, or after a reboot, waits until the one before has been silent; a
// process in the same folder knows that the other has ended.
func TestWhoMovesIsLetInWhenTheOtherIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFolders(t)
		f.enters(1, 10)
		f.enters(1, 11, 10)
		if _, err := f.asks(1, 10); !errors.Is(err, ErrNewer) {
			t.Errorf("the stream of the process before: %v", err)
		}
		began := time.Now()
		for _, err := f.asks(2, 20, 11); err != nil; _, err = f.asks(2, 20, 11) {
			if !errors.Is(err, errMayRun) || time.Since(began) > 2*InactiveAfter {
				t.Fatal(err)
			}
			time.Sleep(HeartbeatEvery / 2)
		}
		if took := time.Since(began); took < InactiveAfter {
			t.Errorf("after %v", took)
		}
		if _, err := f.asks(1, 12, 11); !errors.As(err, new(*duplicateError)) {
			t.Errorf("the folder that it was copied from: %v", err)
		}
	})
}

// After an election a copy may find the new leader before the server itself does.
func TestACopyGetsNoPlaceThroughAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFolders(t)
		f.recorded = &fsmpb.Generation{Token: 10, Place: 1}
		if _, err := f.asks(2, 20, 10); !errors.Is(err, errMayRun) {
			t.Errorf("at once: %v", err)
		}
		f.enters(1, 10)
	})
}

// Otherwise the server would get the copy's address, and its clients would wait for that.
func TestAProcessThatIsRefusedChangesNothing(t *testing.T) {
	h := host{Machine: table(t), registered: func() {}}
	r := NewRegistry(h, slog.New(slog.DiscardHandler), func() {})
	there := newSession(r, &metapb.Register{Id: 1025, Generation: &metapb.Generation{Token: 10, Started: 10, Place: 1, Changed: 10}})
	if err := errors.Join(r.enter(there, nil), r.recordFolder(there)); err != nil {
		t.Fatal(err)
	}
	there.admitted.Store(true)
	h.registered = func() { t.Error("it is put on record") }
	for name, g := range map[string]*metapb.Generation{"an old copy": {Token: 20, Place: 2, Known: []uint64{9}},
		"a new copy": {Token: 20, Place: 2, Known: []uint64{10}, Changed: 10}, "an older version": nil} {
		j := &joining{ctx: t.Context(), reg: &metapb.Register{Id: 1025, Incarnation: 99, Generation: g}}
		if err := r.Serve(j, h); !errors.Is(err, ErrRefused) || len(j.sent) != 1 || j.sent[0].GetAdmission().GetRefused() == "" {
			t.Errorf("%s: %v, told %v", name, err, j.sent)
		}
		if r.Get(1025) != there {
			t.Errorf("%s: it has taken the server's place", name)
		}
	}
}

// The next leader knows only what was committed. That must not be less because the server has
// ended.
func TestWhatAServerHasSaidOfItsFolderOutlivesIt(t *testing.T) {
	f := newFolders(t)
	s := f.enters(1, 10)
	s.beatWith(&metapb.Heartbeat{Changed: 7})
	s.beatWith(&metapb.Heartbeat{}) // it has taken another token, and is not admitted yet
	s.End(ErrGone)
	f.r.leave(s)
	if g := f.r.Generations()[1]; g.GetChanged() != 7 || g.Token != 10 {
		t.Errorf("%v", g)
	}
}

// If a machine is set back with its memory, the process is the same, and does not notice.
func TestAProcessThatHasDoneLessThanBeforeWasSetBack(t *testing.T) {
	for _, b := range []*metapb.Heartbeat{{Changed: 1, Writes: 7}, {Changed: 1, Beats: 7}} {
		f := newFolders(t)
		f.enters(1, 10).beatWith(b)
		if _, err := f.asks(1, 10); !errors.As(err, new(*duplicateError)) {
			t.Errorf("with none after %v: %v", b, err)
		}
	}
}

// After such a reset the stream is out of step, so that the answer does not arrive.
func TestAServerIsToldThatItIsCurrentOnTheStreamThatItAsksOn(t *testing.T) {
	s := newFolders(t).enters(1, 10)
	s.confirm(0) // it has asked nothing
	s.confirm(5)
	if m := <-s.out; m.Confirmed != 5 || m.Message != nil || len(s.out) > 0 {
		t.Errorf("the answer to 5 is %v, and %d more", m, len(s.out))
	}
}
