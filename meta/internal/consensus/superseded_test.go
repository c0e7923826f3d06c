package consensus

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// apply commits entries on a leader.
func apply(t *testing.T, n *Node, count int) {
	t.Helper()
	for range count {
		if err := n.raft.Apply(anEntry(t), time.Second).Error(); err != nil {
			t.Fatal(err)
		}
	}
}

// compact takes a snapshot, keeps one entry, and returns the snapshot's index.
func compact(t *testing.T, n *Node) uint64 {
	t.Helper()
	config := n.raft.ReloadableConfig()
	config.TrailingLogs = 1
	if err := errors.Join(n.raft.ReloadConfig(config), n.raft.Snapshot().Error()); err != nil {
		t.Fatal(err)
	}
	return n.raft.LastIndex()
}

func TestAFollowerWithUncommittedEntriesNeedsOneSnapshot(t *testing.T) {
	const committed = 5 // by the second leader, with its first entry
	for _, uncommitted := range []int{committed - 1, committed, committed + 4} {
		t.Run(fmt.Sprint(uncommitted), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startNodes(t, 3)
				defer c.close()
				i, _ := c.leader(-1)
				old := c.node[i]
				apply(t, old, 1)
				time.Sleep(time.Second)
				common := old.raft.LastIndex()
				c.ports[i].down.Store(true)
				for range uncommitted {
					old.raft.Apply(anEntry(t), time.Second)
				}
				j, _ := c.leader(i)
				leader := c.node[j]
				apply(t, leader, committed-1)
				snapshot := compact(t, leader)
				if snapshot != common+committed || old.raft.LastIndex() != common+uint64(uncommitted) {
					t.Fatalf("%d common entries, a snapshot at %d, and an old log up to %d", common, snapshot, old.raft.LastIndex())
				}
				sent := 0
				leader.Transport.OnResync(func(raft.ServerID) {
					if sent++; sent > 1 {
						t.Error("the snapshot is sent again")
						c.ports[i].down.Store(true)
					}
				})
				c.ports[i].down.Store(false)
				time.Sleep(30 * time.Second)
				apply(t, leader, 1)
				time.Sleep(time.Second)
				got, err := old.History.End()
				if want, _ := leader.History.End(); err != nil || got.Index != want.Index || got.Term != want.Term || old.raft.AppliedIndex() != want.Index {
					t.Errorf("the log ends at %+v instead of %+v, and %d is applied: %v", got, want, old.raft.AppliedIndex(), err)
				}
				for index := common + 1; index <= got.Index; index++ {
					var l raft.Log
					if old.Store.GetLog(index, &l) == nil && l.Term != got.Term {
						t.Errorf("the uncommitted entry %d is kept", index)
					}
				}
			})
		})
	}
}

func TestAFollowerCommitsOnlyEntriesThatTheRequestConfirms(t *testing.T) {
	m := &raft.AppendEntriesRequest{PrevLogEntry: 5, PrevLogTerm: 2, Entries: make([]*raft.Log, 2), LeaderCommitIndex: 9}
	if newRaftTransport(nil, nil).adjust(m); m.LeaderCommitIndex != 7 {
		t.Errorf("commit index %d", m.LeaderCommitIndex)
	}
}
