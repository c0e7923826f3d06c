package scsi

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
)

// ledger saves one state. If came is set, each save reports its arrival and waits for permission.
type ledger struct {
	mu    sync.Mutex // for reading state while a save is under way
	state ReservationState
	came  chan struct{}
	saves int
	err   error
}

func (s *ledger) Load([16]byte) (ReservationState, error) { return s.state, nil }
func (s *ledger) Durable() bool                           { return true }
func (s *ledger) Save(_ [16]byte, next ReservationState) error {
	if s.came != nil {
		s.came <- struct{}{}
		<-s.came
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.saves++; s.err == nil {
		s.state = next
	}
	return s.err
}

func TestWhatAnInitiatorTakesALogicalUnitForIsKept(t *testing.T) {
	for name, x := range map[string]struct {
		all  bool
		want map[Recognition]Recognition // after it was noted
	}{
		"all are known": {true, map[Recognition]Recognition{Identified: Identified, Mistaken: Mistaken, Unidentified: Unidentified}},
		"others may be": {false, map[Recognition]Recognition{Identified: NotRecorded, Mistaken: Mistaken, Unidentified: NotRecorded}},
	} {
		for first := range x.want {
			for second, want := range x.want {
				s := ReservationState{KnowsAll: x.all}
				s.setRecognition("a", first)
				s.setRecognition("a", second)
				if got := s.recognition("a"); got != want || len(s.Known)+len(s.Mistaken) > 1 {
					t.Errorf("%s: after %d and %d it is %d: %+v", name, first, second, got, s)
				}
			}
		}
	}
}

// Above the limit no initiator counts as unidentified, since one that uses the disk might be among
// them.
func TestInitiatorsThatCannotAllBeKeptAreNoStrangers(t *testing.T) {
	s := ReservationState{KnowsAll: true}
	for i := range maxKnown {
		s.setRecognition(fmt.Sprint(i), Identified)
	}
	if s.recognition("0") != Identified || s.recognition("x") != Unidentified {
		t.Errorf("%d are known", len(s.Known))
	}
	s.setRecognition("x", Identified)
	if s.recognition("0") != NotRecorded || s.recognition("y") != NotRecorded || len(s.Known) > 0 {
		t.Errorf("past the limit %d are known", len(s.Known))
	}
}

func TestInitiatorsThatComeTogetherAreSavedTogether(t *testing.T) {
	store := &ledger{state: ReservationState{KnowsAll: true}, came: make(chan struct{})}
	u := newRig(t, Options{Reservations: store}).lu
	var all sync.WaitGroup
	come := func(port string) {
		u.SetRecognition(port, Identified)
		all.Go(func() {
			err := u.SaveRecognitions()
			store.mu.Lock()
			defer store.mu.Unlock()
			if err != nil || !slices.Contains(store.state.Known, port) {
				t.Errorf("port %s is not saved: %v", port, err)
			}
		})
	}
	come("first")
	<-store.came
	for i := range 100 {
		come(fmt.Sprint(i))
	}
	store.came <- struct{}{}
	<-store.came
	store.came <- struct{}{}
	all.Wait()
	if store.saves != 2 {
		t.Errorf("%d saves", store.saves)
	}
}

func TestWhatCouldNotBeSavedIsSavedWithTheNext(t *testing.T) {
	store := &ledger{state: ReservationState{KnowsAll: true}, err: errors.New("no answer")}
	u := newRig(t, Options{Reservations: store}).lu
	u.SetRecognition("a", Identified)
	if u.SaveRecognitions() == nil || u.Recognition("a") != Identified || u.Recognition("b") != Unidentified {
		t.Errorf("a: %d, b: %d", u.Recognition("a"), u.Recognition("b"))
	}
	store.err = nil
	u.SetRecognition("b", Mistaken)
	if err := u.SaveRecognitions(); err != nil || !slices.Equal(store.state.Known, []string{"a"}) || !slices.Equal(store.state.Mistaken, []string{"b"}) {
		t.Errorf("%+v, %v", store.state, err)
	}
}
