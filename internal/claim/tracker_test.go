package claim

import (
	"errors"
	"testing"
)

// lateStore loses removals until they are delivered.
type lateStore struct {
	Memory
	late []Claim
}

func (s *lateStore) Remove(c Claim) error {
	s.late = append(s.late, c)
	return errors.New("no leader")
}

func connect(t *testing.T, tracker *Tracker, data string) *Use {
	t.Helper()
	u, err := tracker.Open(t.Context(), Claim{Name: "vm1", Client: "10.0.0.7", Data: data}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func write(t *testing.T, tracker *Tracker, data string) *Use {
	t.Helper()
	u := connect(t, tracker, data)
	if err := u.Hold(t.Context()); err != nil {
		t.Fatal(err)
	}
	return u
}

func TestALateRemovalSparesTheNextConnection(t *testing.T) {
	store := &lateStore{}
	tracker := &Tracker{Store: store}
	first, next := write(t, tracker, "old"), connect(t, tracker, "old")
	if first.End(t.Context(), true) == nil || next.Hold(t.Context()) != nil || store.Memory.Remove(store.late[0]) != nil || store.Len() != 1 {
		t.Errorf("%d claims", store.Len())
	}
}

func TestAClaimEndsWithItsLastWriter(t *testing.T) {
	store := &Memory{}
	tracker := &Tracker{Store: store}
	for i, u := range []*Use{connect(t, tracker, "old"), write(t, tracker, "old"), write(t, tracker, "old")} {
		if err := u.End(t.Context(), true); err != nil || store.Len() != 1-i/2 {
			t.Errorf("connection %d leaves %d claims: %v", i, store.Len(), err)
		}
	}
	if len(tracker.entries) > 0 {
		t.Errorf("%d entries are left", len(tracker.entries))
	}
}

func TestOnlyAWriterReplacesAClaimForGood(t *testing.T) {
	for writes, want := range map[bool]string{false: "old", true: ""} {
		tracker := &Tracker{Store: &Memory{}}
		err := write(t, tracker, "old").End(t.Context(), false)
		u := connect(t, tracker, "new")
		if !u.IsStale() || !errors.Is(u.Hold(t.Context()), ErrOtherData) {
			t.Fatal("the client was not refused")
		}
		if writes {
			u.Own()
		}
		err = errors.Join(err, u.Replace(t.Context()), u.End(t.Context(), true))
		if got := connect(t, tracker, "new").Found; got != want || err != nil {
			t.Errorf("writes %v: the claim is to %q, want %q: %v", writes, got, want, err)
		}
	}
}
