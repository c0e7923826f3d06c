package meta

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"pstorage/itest/harness/effort"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/metapb"
)

// council returns three voters, of which the third is dead, and two standbys, in these racks.
func council(racks string) (peers []peer) {
	for i, rack := range racks {
		p := voter(uint64(i+1), i != 2)
		p.self, p.dead, p.voter, p.standby = i == 0, i == 2, i < 3, i >= 3
		p.place = topology.Place{Host: fmt.Sprint("h", i), Location: "0.0." + string(rack)}
		peers = append(peers, p)
	}
	return peers
}

func TestWhichStandbyTakesADeadServersVote(t *testing.T) {
	for name, c := range map[string]struct {
		racks  string
		change func(p []peer)
		heir   uint64
	}{
		"one rack":                        {"aaaaa", func([]peer) {}, 4},
		"the rack without a voter":        {"abcac", func([]peer) {}, 5},
		"no rack becomes indispensable":   {"abcab", func([]peer) {}, 0},
		"one is indispensable anyway":     {"aabaa", func([]peer) {}, 4},
		"not on the host of a voter":      {"aaaaa", func(p []peer) { p[3].place.Host = p[1].place.Host }, 5},
		"not during a restart":            {"aaaaa", func(p []peer) { p[2].dead = false }, 0},
		"not to a host in maintenance":    {"aaaaa", func(p []peer) { p[3].absent, p[4].absent = true, true }, 0},
		"not to one that is behind":       {"aaaaa", func(p []peer) { p[3].caughtUp, p[4].lagging = false, true }, 0},
		"not while a voter lacks the log": {"aaaaa", func(p []peer) { p[1].lagging = true }, 0},
	} {
		peers := council(c.racks)
		c.change(peers)
		if got := decide(peers, wantedVoters); got.heir.id != c.heir || (got.kind == moveVote) != (c.heir != 0) {
			t.Errorf("%s: %q to %d, want %d", name, got.kind, got.heir.id, c.heir)
		}
	}
}

// A move among five voters was interrupted, and servers were removed since.
func TestAStandbyCompletesThreeVotersWhenFiveAreOutOfReach(t *testing.T) {
	peers := slices.Delete(council("aaaa"), 2, 3)
	if got := decide(peers, 5); got.kind != addVoter || got.peer.id != 4 {
		t.Errorf("got %q for %d", got.kind, got.peer.id)
	}
}

// Servers fail and return at will, and a move is interrupted after any of its steps.
func TestMovingVotesKeepsTheQuorumAndTheNumberOfVoters(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		peers, voters, wanted := council("aaaaaaa"), rapid.SampledFrom([]int{3, 5}).Draw(t, "voters"), 0
		for i := range peers {
			peers[i].voter, peers[i].standby = i < voters, i >= voters
		}
		reconcile := func(steps int) {
			for ; steps > 0 && electorate(peers, everybody).majorityUp(); steps-- {
				switch c := decide(peers, max(wantedVoters, wanted)); c.kind {
				case "":
					return
				case addVoter:
					peers[c.peer.id-1].voter = true
				case moveVote:
					wanted, peers[c.peer.id-1].standby = max(wanted, electorate(peers, everybody).voters), true
					peers[c.peer.id-1].voter = steps == 1
					if !electorate(peers, everybody).majorityUp() {
						t.Fatalf("the demotion of %d has lost the quorum: %+v", c.peer.id, peers)
					}
					peers[c.heir.id-1].voter = steps > 2
					steps -= 2
				}
				if !electorate(peers, everybody).majorityUp() {
					t.Fatalf("the quorum was lost: %+v", peers)
				}
			}
		}
		set := func(i int, up bool) { peers[i].up, peers[i].caughtUp, peers[i].dead = up, up, !up }
		for range 30 {
			set(rapid.IntRange(1, len(peers)-1).Draw(t, "server"), rapid.Bool().Draw(t, "up"))
			reconcile(rapid.IntRange(0, 4).Draw(t, "steps"))
		}
		for i := range peers {
			set(i, true)
		}
		if reconcile(100); electorate(peers, everybody).voters != voters {
			t.Fatalf("want %d voters: %+v", voters, peers)
		}
	})
}

func TestADeadServerReturnsAsAStandby(t *testing.T) {
	effort.Slow(t)
	const avail, standby, down = metapb.Mds_AVAIL, metapb.Mds_STANDBY, metapb.Mds_UNAVAIL
	c := found(t, 3)
	c.joinAsStandby()
	c.awaitStates(avail, avail, avail, standby)
	if _, err := c.client().SetConfig(within(t), &metapb.SetConfigRequest{Set: map[string]string{"mds.wd.offline_tout": "1s"}}); err != nil {
		t.Fatal(err)
	}
	c.stop(0)
	c.awaitStates(down, avail, avail, avail)
	c.start(0)
	if all := c.awaitStates(standby, avail, avail, avail); slices.IndexFunc(all, (*metapb.Mds).Votes) != 1 {
		t.Errorf("got %v", all)
	}
	c.stop(c.leader())
	c.create("/after")
}
