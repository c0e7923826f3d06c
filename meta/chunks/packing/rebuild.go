package packing

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

var (
	errNoPlace = errors.New("no failure domain has space for the shard")
	errLost    = errors.New("more shards are lost than the pack has parity")
)

// rebuild writes a new copy of a shard, and commits it in place of the old one.
func (k *keeper) rebuild(ctx context.Context, r repair) error {
	from, where, err := k.plan(r)
	if err != nil {
		return err
	}
	defer k.claim(where.servers, from.Pack.ShardSize)()
	number, err := k.reserve(ctx, r.pack)
	if err != nil {
		return err
	}
	if k.leader.LeftOut().Has(rules.ShardRelease) {
		k.sessions.RemoveUnchecked(ctx, from.Pack.Shards[r.number].Server, fsm.ShardKey(from.Pack.Name(r.number)), orderStall)
	}
	next, target := proto.CloneOf(from.Pack), where.servers[0]
	next.Shards[r.number] = &packpb.Shard{Server: target, Copy: uint32(number)}
	err = k.create(ctx, next, []int{r.number}, false, func(ctx context.Context, to *packpb.Located) (*packpb.Change, error) {
		o := &packpb.Rebuild{From: from, To: to, Number: uint32(r.number), Urgent: r.spare <= 0 && from.Pack.Identity.Parity > 1}
		out, err := k.order(ctx, target, &packpb.Order{Order: &packpb.Order_Rebuild{Rebuild: o}})
		if out.GetLost() {
			err = fmt.Errorf("%w: %w", errLost, err)
		}
		return &packpb.Change{Change: &packpb.Change_MoveShard{MoveShard: &packpb.MoveShard{Pack: r.pack, Number: uint32(r.number),
			From: from.Pack.Shards[r.number], To: next.Shards[r.number], Domain: where.domain}}}, err
	})
	if err == nil {
		k.rebuilt.Add(1)
		k.recovery.Sweep()
	}
	return err
}

// demand returns what the new shard takes. One that replaces a damaged shard frees as much.
func (r repair) demand(p *packpb.Pack) demand {
	switch {
	case r.to != 0:
		return demand{balance.Background, balance.Rebalancing, p.ShardSize}
	case !r.incomplete:
		return demand{balance.Background, balance.Draining, p.ShardSize}
	case r.spare <= 0, r.needs[r.number] == damaged:
		return demand{balance.Urgent, balance.Rebuilding, p.ShardSize}
	}
	return demand{balance.Background, balance.Rebuilding, p.ShardSize}
}

// plan finds the shards of a pack, and the server for the new one.
func (k *keeper) plan(r repair) (from *packpb.Located, where placed, err error) {
	set := k.leader.Settings()
	err = k.leader.View(func(v *fsm.View) error {
		p := v.Packs().Get(r.pack)
		if p == nil {
			return fsm.ErrNotFound
		}
		from = locate(v, p)
		left := len(slices.DeleteFunc(slices.Clone(from.Addresses), func(address string) bool { return address == "" }))
		if left < int(p.Identity.Data) {
			return errLost
		}
		fleet := k.sessions.Fleet(v, set)
		candidates := slices.DeleteFunc(k.candidates(fleet), func(c placement.Candidate) bool { return r.to != 0 && c.Server != r.to })
		var taken []topology.Place
		for number, server := range p.Servers() {
			if number != r.number && from.Addresses[number] != "" {
				taken = append(taken, fleet.Place(server))
			}
		}
		policy := v.Policy(p.Identity.File, v.Node(p.Identity.File))
		if where = k.pick(fleet, candidates, 1, wantOf(policy, p.Identity.Scheme(), set), taken, r.demand(p)); len(where.servers) == 0 {
			return errNoPlace
		}
		return nil
	})
	return from, where, err
}

const (
	// moveScan is how many packs one search for moves reads. It tries at least minDrawn of them.
	moveScan = 20000
	minDrawn = 1.0 / 16
	// A search selects up to a batch of moves, whose size lies between these.
	minBatch = 64
	maxBatch = 1024
	// movePause is the time between two passes through all packs, unless servers or attributes change.
	movePause = time.Minute
	// moveRest is the pause after moves, in which heartbeats report their effect.
	moveRest = 5 * time.Second
)

// mover finds shards that belong in another failure domain or tier, or on an emptier server. Only
// the keeper's goroutine uses it, except for due.
type mover struct {
	due     atomic.Bool // servers or attributes have changed
	from    uint64      // the pack at which the pass continues
	next    time.Time
	evening bool // some server is too far off its share
	batch   int
	filled  bool // the last search has selected a whole batch
}

// resizeBatch lets the receiving servers set the pace: the batch grows while they finish it before
// the next search.
func (m *mover) resizeBatch(idle bool) {
	if m.filled && idle {
		m.batch = min(2*m.batch, maxBatch)
	} else {
		m.batch = max(m.batch/2, minBatch)
	}
}

// search leaves out the packs that wait for a repair, which may never be possible. It rebalances
// only if all packs are complete.
func (m *mover) search(j *judge, waiting map[uint64]bool, complete, idle bool) (moves []repair) {
	if m.due.Swap(false) {
		m.next = time.Now().Add(moveRest)
	}
	if time.Now().Before(m.next) || j.stopped {
		return nil
	}
	ledger, candidates, seen := balance.NewLedger(j.fleet), j.candidates(j.fleet.For(balance.Background)), 0
	threshold := balance.Begin
	if m.evening {
		threshold = balance.End
	}
	m.evening = complete && j.set.Rebalance && ledger.Uneven(threshold)
	drawn := max(4*ledger.Wanted(), minDrawn)
	m.resizeBatch(idle)
	defer func() { m.filled = len(moves) == m.batch }()
	for p := range j.view.Packs().From(m.from) {
		if seen++; seen > moveScan || len(moves) == m.batch {
			m.from, m.next = p.Identity.Id, time.Now().Add(moveRest)
			return moves
		}
		if waiting[p.Identity.Id] {
			continue
		}
		if r, found := m.moveOf(j, p, ledger, candidates, drawn); found {
			moves = append(moves, r)
		}
	}
	if m.from, m.next = 0, time.Now().Add(movePause); len(moves) > 0 {
		m.next = time.Now().Add(moveRest)
	}
	return moves
}

func (m *mover) moveOf(j *judge, p *packpb.Pack, ledger *balance.Ledger, candidates []placement.Candidate, drawn float64) (r repair, found bool) {
	servers, want := p.Servers(), j.wantOf(p)
	from, to, found := j.fleet.Misplaced(servers, want, candidates, 2*p.ShardSize+1)
	if !found && m.evening && rand.Float64() < drawn {
		from, to, found = ledger.MoveOf(float64(p.ShardSize), servers, want, candidates)
	}
	return repair{pack: p.Identity.Id, number: slices.Index(servers, from), spare: int(p.Identity.Parity), to: to}, found
}
