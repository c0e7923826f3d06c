package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// # The review
//
// Recovered metadata may lack any change, and many changes leave no trace on the chunk servers. So
// every volume from before a recovery is doubtful until an administrator accepts the result, and
// nothing is deleted automatically meanwhile (R13). The signs that a file did change are recorded
// in addition, and review_findings.go repeats the changes that they prove.

// ReviewLevel is the level from which a recovery is reviewed.
const ReviewLevel = 14

// Keys in the cluster bucket; part of the format.
const (
	reviewKey   = "review" // fsmpb.Review
	doubtPrefix = "doubt/" // followed by a file; the value is an fsmpb.Doubt
)

// Review is the table of the review of a recovery.
type Review struct{ tx *txn }

// ReviewOf returns the table of the review.
func ReviewOf(v *View) Review { return Review{v.txn} }

// Pending reports whether a recovery awaits its acceptance.
func (t Review) Pending() bool { return t.tx.cluster.Get([]byte(reviewKey)) != nil }

// ID identifies the pending review. It is 0 if there is none.
func (t Review) ID() uint64 { return t.record().LastNode }

func (t Review) record() *fsmpb.Review {
	r := &fsmpb.Review{}
	t.tx.getMessage(t.tx.cluster, []byte(reviewKey), r)
	return r
}

// Covers reports whether a node is a volume or file that may have changed in the lost changes.
func (t Review) Covers(id uint64, n *fsmpb.Node) bool {
	return !n.Directory && n.ReplacedBy == 0 && cmp.Or(n.Identity, id) <= t.ID()
}

func doubtKey(file uint64) []byte { return append([]byte(doubtPrefix), nodeKey(file)...) }

// Changed returns the files with signs of a change. Some may have been deleted since.
func (t Review) Changed() (files []uint64) {
	for _, key := range keysWith(t.tx.cluster, []byte(doubtPrefix)) {
		files = append(files, number(key[len(doubtPrefix):]))
	}
	return files
}

// Signs returns the signs that a file has changed, the gravest first.
func (t Review) Signs(file uint64) []fsmpb.Doubt_Sign { return t.doubt(file).Signs }

func (t Review) doubt(file uint64) *fsmpb.Doubt {
	d := &fsmpb.Doubt{}
	t.tx.getMessage(t.tx.cluster, doubtKey(file), d)
	return d
}

func (t Review) has(file uint64, sign fsmpb.Doubt_Sign) bool {
	return slices.Contains(t.Signs(file), sign)
}

func (t Review) edit(file uint64, change func(*fsmpb.Doubt)) {
	d := t.doubt(file)
	change(d)
	t.tx.putMessage(t.tx.cluster, doubtKey(file), d)
}

func (t Review) add(file uint64, sign fsmpb.Doubt_Sign) {
	t.edit(file, func(d *fsmpb.Doubt) {
		if at, has := slices.BinarySearch(d.Signs, sign); !has {
			d.Signs = slices.Insert(d.Signs, at, sign)
		}
	})
}

func (t Review) remove(file uint64, sign fsmpb.Doubt_Sign) {
	t.edit(file, func(d *fsmpb.Doubt) {
		d.Signs = slices.DeleteFunc(d.Signs, func(s fsmpb.Doubt_Sign) bool { return s == sign })
	})
}

// begin starts the review anew. It keeps the signs from an earlier recovery that was not accepted.
//
// The lost changes may have replaced blocks without a trace, and have used data generations. So the
// generation rises by the last node's number, which includes the numbers that were skipped.
func (t Review) begin() {
	id := number(t.tx.cluster.Get(lastNodeKey))
	t.tx.putMessage(t.tx.cluster, []byte(reviewKey), &fsmpb.Review{LastNode: id})
	state := (&View{t.tx}).ScrubState()
	state.Generation += id
	t.tx.setScrubState(state)
}

func (t Review) change(c *fsmpb.ChangeReview) error {
	if accept := c.GetAccept(); accept != nil {
		return t.accept(accept)
	}
	if c.Step == nil {
		return fmt.Errorf("empty step of a review: %w", ErrInvalid)
	}
	if !t.Pending() {
		t.begin()
	}
	switch step := c.Step.(type) {
	case *fsmpb.ChangeReview_AddServer:
		return t.addServer(step.AddServer, c.Tier)
	case *fsmpb.ChangeReview_Found:
		t.tx.putMessage(t.tx.cluster, []byte(reviewKey), &fsmpb.Review{LastNode: t.ID(), Examined: true})
		for _, f := range step.Found.GetFiles() {
			findings(t).record(f)
		}
	case *fsmpb.ChangeReview_Settle:
		for _, f := range step.Settle.GetFiles() {
			findings(t).settle(f)
		}
	}
	return nil
}

// addServer gives a chunk server the record that was lost. Its registration fills that in.
func (t Review) addServer(id, tier uint32) error {
	switch {
	case t.tx.servers.Get(serverKey(id)) != nil:
		return nil
	case t.record().Examined || id < firstServer || uint64(id) > number(t.tx.cluster.Get(lastServerKey)):
		return fmt.Errorf("chunk server %d: %w", id, ErrUnknownServer)
	}
	t.tx.putMessage(t.tx.servers, serverKey(id), &fsmpb.Server{Id: id, Tier: min(tier, Tiers-1)})
	return nil
}

// accept ends the review. An entry of the trash may have been restored in the lost changes, so it
// gets its full retention time again.
func (t Review) accept(c *fsmpb.ChangeReview_Accept) error {
	if !t.Pending() {
		return nil
	}
	if c.Id != t.ID() {
		return ErrRecoveredAgain
	}
	for _, file := range c.Trashed {
		if n := t.tx.node(file); n.GetTrash().GetDeleted() != nil {
			n.Trash.Deleted.Clock = max(n.Trash.Deleted.Clock, t.tx.command.GetMoment().GetClock())
			t.tx.putNode(file, n)
		}
	}
	for _, file := range t.Changed() {
		t.tx.delete(t.tx.cluster, doubtKey(file))
	}
	t.tx.delete(t.tx.cluster, []byte(reviewKey))
	packTable(t).settleOrphans()
	return nil
}

// admit refuses the steps of a mirror that would replace the data of either site, or build on it.
func (t Review) admit(c *fsmpb.Command) error {
	m := c.GetChangeMirror()
	sends := m.GetAddPoint() != nil || m.GetAddTree() != nil || m.GetDemote() != nil
	receives := m.GetBegin() != nil || m.GetCommit() != nil || m.GetYield() != nil
	if (sends || receives) && t.Pending() {
		return ErrUnaccepted
	}
	return nil
}
