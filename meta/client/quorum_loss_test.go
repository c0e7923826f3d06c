package client

import (
	"context"
	"slices"
	"testing"
	"time"
)

// A caller that waits learns the reason at once, not at its deadline.
func TestACallThatTooFewServersAreUpForSaysSo(t *testing.T) {
	left, gone, unknown := serve(t, always(notLeading(""))), stopped(t), stopped(t)
	left.tell(1, "", left.address, gone.address, unknown.address)
	told := make(chan Silence, 2)
	c, err := newChecked([]string{left.address, gone.address}, WithSilence(func(s Silence) { told <- s }))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ended := make(chan error)
	for range 2 {
		go func() { _, err := c.Status(ctx, nil); ended <- err }()
	}
	want := []string{gone.address, unknown.address}
	slices.Sort(want)
	if s := <-told; s.Known != 3 || !slices.Equal(s.Silent, want) {
		t.Errorf("told %v, want %v of 3", s, want)
	}
	cancel()
	for range 2 {
		if err := <-ended; err == nil {
			t.Error("a call was answered")
		}
	}
	if len(told) > 0 {
		t.Error("told twice")
	}
}

func TestStandbysDoNotCountTowardTheQuorum(t *testing.T) {
	voter, standby, goneVoter, goneStandby := serve(t, always(notLeading(""))), serve(t, always(notLeading(""))), stopped(t), stopped(t)
	voter.tell(1, "", voter.address, standby.address, goneVoter.address, goneStandby.address)
	voter.mu.Lock()
	voter.members.NonvoterAddresses = []string{standby.address, goneStandby.address}
	voter.mu.Unlock()
	standby.tell(1, "")
	c, err := newChecked([]string{voter.address})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if s := c.survey(t.Context()); s.Known != 2 || !slices.Equal(s.Silent, []string{goneVoter.address}) {
		t.Errorf("got %v", s)
	}
}
