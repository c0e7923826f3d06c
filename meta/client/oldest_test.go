package client

import (
	"errors"
	"testing"

	"pstorage/internal/release"
	"pstorage/meta/metapb"
)

// newChecked returns a client that asks for no level, so that scripted servers need not answer.
func newChecked(addresses []string, options ...Option) (*Client, error) {
	c, err := New(addresses, options...)
	if err == nil {
		c.levelChecked.Store(true)
	}
	return c, err
}

func TestOnlyALeaderAtALowLevelIsRefused(t *testing.T) {
	for level, want := range map[uint64]error{0: release.ErrTooOld, release.OldestLevel - 1: release.ErrTooOld, release.OldestLevel: nil} {
		executes := func(int) error { return nil }
		leader, replaying := serve(t, executes), serve(t, executes)
		leader.members = &metapb.MembersReply{Leader: leader.address, Level: level}
		replaying.members = &metapb.MembersReply{Leader: leader.address, Level: 7}
		for _, first := range []*fake{leader, replaying} {
			c, err := New([]string{first.address})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			_, err = c.Status(t.Context(), &metapb.StatusRequest{})
			if sent := first.count() > 0; !errors.Is(err, want) || sent != (want == nil) {
				t.Errorf("level %d: %v; the call was sent: %v", level, err, sent)
			}
		}
	}
}
