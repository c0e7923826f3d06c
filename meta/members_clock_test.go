package meta

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/meta/internal/consensus"
)

func TestALeaderHandsOverOnlyToAQuorumThatAgreesOnAnotherDate(t *testing.T) {
	const year = 365 * 24 * time.Hour
	type follower struct {
		offset, silent time.Duration
		suffrage       raft.ServerSuffrage
	}
	for name, c := range map[string]struct {
		followers []follower // servers 2 and up
		want      raft.ServerID
	}{
		"leader ahead":       {[]follower{{offset: -year}, {offset: -year + time.Minute}}, "2"},
		"leader behind":      {[]follower{{offset: 57 * year}, {offset: 57 * year}}, "2"},
		"tolerated offset":   {[]follower{{offset: time.Hour}, {offset: time.Hour}}, ""},
		"follower wrong":     {[]follower{{offset: year}, {}}, ""},
		"followers disagree": {[]follower{{offset: year}, {offset: 2 * year}}, ""},
		"follower down":      {[]follower{{offset: year}, {offset: year, silent: time.Minute}}, ""},
		"two voters":         {[]follower{{offset: year}, {offset: year, suffrage: raft.Nonvoter}}, ""},
		"two of five wrong":  {[]follower{{offset: -year}, {offset: year}, {offset: year}, {offset: year}}, "3"},
		"single voter":       {nil, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newMembership(t.Context(), nil)
			servers := []raft.Server{{ID: "1"}}
			for i, f := range c.followers {
				id := uint64(i + 2)
				servers = append(servers, raft.Server{ID: consensus.ServerID(id), Suffrage: f.suffrage})
				m.reports[id] = &memberReport{at: time.Now().Add(-f.silent), clockOffset: f.offset}
			}
			if got, _ := m.voterWithCorrectDate(servers); got != c.want {
				t.Errorf("%s: hands over to %q, want %q", name, got, c.want)
			}
		})
	}
}
