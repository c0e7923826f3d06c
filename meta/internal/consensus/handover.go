package consensus

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
)

const (
	// handoverTimeout limits how long a handover waits for a successor, and then how long it holds
	// back new entries.
	handoverTimeout = 2 * ElectionTimeout
	// handoverPoll is how often a handover checks its progress.
	handoverPoll = 5 * time.Millisecond
	// allAppends is the weight of Node.appends. An entry in progress takes one, and a handover all.
	allAppends = math.MaxInt32
)

var errNoSuccessor = errors.New("no successor is reachable and has the whole log")

// TransferLeadership passes leadership to another voter.
func (n *Node) TransferLeadership() error { return n.handOver(n.Servers()) }

// TransferLeadershipTo passes leadership to a voter.
func (n *Node) TransferLeadershipTo(id raft.ServerID) error {
	servers := slices.DeleteFunc(slices.Clone(n.Servers()), func(s raft.Server) bool { return s.ID != id })
	if len(servers) == 0 {
		return fsm.ErrUnknownMember
	}
	return n.handOver(servers)
}

// handOver has one of some servers stand for election once it has the whole log. Raft's own
// transfer refuses all entries while it waits for an unreachable successor. If the term ends
// meanwhile, it refuses them in every later term of the process too.
func (n *Node) handOver(servers []raft.Server) error {
	t := newTerm(n, n.CurrentTerm())
	if err := t.deposed(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), handoverTimeout)
	defer cancel()
	if _, err := t.awaitSuccessors(ctx, servers); err != nil { // clients wait only if it can succeed
		return err
	}
	ctx, cancel = context.WithTimeout(context.Background(), handoverTimeout)
	defer cancel()
	if err := n.appends.Acquire(ctx, allAppends); err != nil {
		return fmt.Errorf("entries are still being committed: %w", err)
	}
	release := sync.OnceFunc(func() { n.appends.Release(allAppends) })
	defer release()
	context.AfterFunc(ctx, release) // a request to a silent server takes longer
	successors, err := t.awaitSuccessors(ctx, servers)
	for _, s := range successors {
		request := &raft.TimeoutNowRequest{RPCHeader: n.Transport.header(n.ID)}
		if err = n.Transport.TimeoutNow(s.ID, s.Address, request, new(raft.TimeoutNowResponse)); err == nil || ctx.Err() != nil {
			break
		}
	}
	for err == nil && !t.Ended() {
		if retry.Sleep(ctx, handoverPoll) != nil {
			err = errors.New("the successor was not elected in time")
		}
	}
	if t.Ended() {
		return nil
	}
	return err
}

// awaitSuccessors returns the other voters among some servers that report, after the call, all
// entries that the log had at the call. It waits until there is one.
func (t *Term) awaitSuccessors(ctx context.Context, servers []raft.Server) (successors []raft.Server, err error) {
	n, contacts := t.node, &t.node.Transport.contacts
	mark, last := contacts.mark(), n.raft.LastIndex()
	for {
		t.sendHeartbeats()
		if retry.Sleep(ctx, handoverPoll) != nil {
			return nil, errNoSuccessor
		}
		if err := t.deposed(); err != nil {
			return nil, err
		}
		for _, s := range servers {
			a := contacts.lastAnswer(s.ID)
			complete := a.lastIndex >= last && a.lastIndex <= n.raft.LastIndex() // a longer log has entries of another leader
			if s.Suffrage == raft.Voter && a.term == t.number && a.number > mark && complete {
				successors = append(successors, s)
			}
		}
		if len(successors) > 0 {
			return successors, nil
		}
	}
}
