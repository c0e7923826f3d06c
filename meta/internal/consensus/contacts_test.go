package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// R16voters.
func TestANewLeaderKnowsTheLastContactOfItsVoters(t *testing.T) {
	for name, c := range map[string]struct {
		vote func(voter *contacts, vote *raft.RequestVoteResponse)
		want time.Duration
	}{
		"a voter had a later contact": {(*contacts).stamp, 2 * time.Second},
		"a voter of an older version": {func(*contacts, *raft.RequestVoteResponse) {}, 0},
		"a voter that was restarted":  {func(_ *contacts, v *raft.RequestVoteResponse) { new(contacts).stamp(v) }, 0},
		"the old leader votes":        {func(voter *contacts, v *raft.RequestVoteResponse) { voter.send(1); voter.stamp(v) }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var candidate, voter contacts
			candidate.receive(1)
			time.Sleep(time.Minute)
			voter.receive(1)
			time.Sleep(2 * time.Second)
			vote := &raft.RequestVoteResponse{Term: 2, Granted: true}
			c.vote(&voter, vote)
			candidate.count(2, vote)
			candidate.send(2)
			if got := time.Since(candidate.lastProof(2)); got != c.want {
				t.Errorf("%s: the last proof was %v ago, want %v", name, got, c.want)
			}
			if got := time.Since(candidate.lastProof(3)); got != 0 {
				t.Errorf("%s: without votes in its term: %v", name, got)
			}
		})
	}
}

// R16verify.
func TestOnlyLaterHeartbeatsOfAQuorumAreAProof(t *testing.T) {
	var c contacts
	servers := []raft.Server{{ID: "1"}, {ID: "2"}, {ID: "3"}, {ID: "4", Suffrage: raft.Nonvoter}}
	early := c.send(5)
	mark := c.mark()
	c.accept("2", answer{term: 5, number: early})
	c.accept("3", answer{term: 4, number: c.send(4)})
	c.accept("4", answer{term: 5, number: c.send(5)})
	yes, changed := c.confirmed(servers, "1", 5, mark)
	if yes {
		t.Fatal("an earlier heartbeat, another term or a server without a vote counts")
	}
	c.accept("2", answer{term: 5, number: c.send(5)})
	<-changed
	if yes, _ := c.confirmed(servers, "1", 5, mark); !yes {
		t.Error("two of three are no proof")
	}
}
