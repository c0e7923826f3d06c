package fsm

import "pstorage/meta/fsm/fsmpb"

// VotesLevel is the level from which a standby takes the vote of a dead metadata server.
const VotesLevel = 14

// votesKey is in the bucket "cluster". Part of the format.
var votesKey = []byte("votes")

// voteRecord has the metadata servers that have lost their votes. Only the leader changes it.
type voteRecord struct{ tx *txn }

// Votes returns the record of the votes that were taken from dead metadata servers.
func Votes(v *View) *fsmpb.Votes {
	votes := &fsmpb.Votes{}
	v.getMessage(v.cluster, votesKey, votes)
	return votes
}

func (r voteRecord) set(c *fsmpb.Votes) error {
	r.tx.putMessage(r.tx.cluster, votesKey, c)
	return nil
}
