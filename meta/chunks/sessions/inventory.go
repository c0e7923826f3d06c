package sessions

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// turnTimeout is how long the leader waits for the pages of a server, in total, before it passes
// the turn on. That server then continues without one, so it cannot keep the others out.
const turnTimeout = time.Second

// inventoryTurns is how many long inventories are judged at once. All servers attach to a new
// leader together, which also needs memory and processors for its clients.
func inventoryTurns() int { return max(4, runtime.GOMAXPROCS(0)/2) }

// held is one replica of the inventory.
type held struct {
	key      fsm.ChunkKey
	version  uint64
	state    uint8
	cause    uint8
	damaged  bool
	unused   bool
	blocks   uint32
	reported Heard
	pack     *packpb.Identity
}

// inventory reads a server's list of replicas, and keeps only one page of it.
type inventory struct {
	stream          Stream
	session         *Session
	replicas, files int           // received so far
	waited          time.Duration // for the server
}

// next returns the next page.
func (in *inventory) next() (*metapb.InventoryPage, error) {
	for {
		start := time.Now()
		m, err := receive(in.stream, inventoryTimeout-in.waited)
		if err != nil {
			return nil, err
		}
		in.waited += time.Since(start)
		in.session.markSeen()
		if beat := m.GetHeartbeat(); beat != nil {
			in.session.beatWith(beat)
			continue
		}
		page := m.GetInventory()
		if page == nil {
			return nil, fmt.Errorf("received %T instead of an inventory: %w", m.Message, ErrProtocol)
		}
		in.replicas, in.files = in.replicas+len(page.Replicas), in.files+len(page.Files)
		if max(in.replicas, in.files) > maxInventory {
			return nil, fmt.Errorf("more than %d replicas: %w", maxInventory, ErrProtocol)
		}
		return page, nil
	}
}

// judge compares the first page and all that follow with the chunk table. The table may change
// between pages: the server gains no chunk meanwhile, and its other changes are queued as commands.
func (in *inventory) judge(page *metapb.InventoryPage, state State, a *admission) error {
	if page.Last {
		return in.judgePage(page, state, a)
	}
	release, err := in.awaitTurn()
	if err != nil {
		return err
	}
	defer release()
	for limit := in.waited + turnTimeout; ; {
		if err := in.judgePage(page, state, a); err != nil || page.Last {
			return err
		}
		slow := time.AfterFunc(limit-in.waited, release)
		page, err = in.next()
		if slow.Stop(); err != nil {
			return err
		}
	}
}

func (in *inventory) awaitTurn() (release func(), err error) {
	s, turns := in.session, in.session.registry.inventoryTurns
	for {
		s.markSeen() // it is silent only because nothing is read, so no copy may take its place (R6folder)
		select {
		case turns <- struct{}{}:
			return sync.OnceFunc(func() { <-turns }), nil
		case <-time.After(HeartbeatEvery):
		case <-s.done:
			return nil, s.reason()
		case <-in.stream.Context().Done():
			return nil, in.stream.Context().Err()
		}
	}
}

func (in *inventory) judgePage(page *metapb.InventoryPage, state State, a *admission) error {
	s := in.session
	if err := s.reason(); err != nil {
		return err
	}
	some := make([]held, len(page.Replicas))
	for i, r := range page.Replicas {
		k := keyOf(r.File, r.Index)
		s.Damaged.Set(k, r.Damaged)
		s.TornJournal.Set(k, r.UnverifiedCause&CauseTornJournal != 0)
		some[i] = held{k, r.Version, uint8(min(r.State, 255)),
			uint8(min(r.UnverifiedCause&^CauseTornJournal, 255)), r.Damaged, r.Unused, r.Blocks, Heard{r.Epoch, r.Layer}, r.Pack}
	}
	slices.SortFunc(some, func(a, b held) int { // so that consecutive lookups share pages of the table
		return cmp.Or(cmp.Compare(a.key.File, b.key.File), cmp.Compare(a.key.Index, b.key.Index))
	})
	if a.verifying {
		a.records = append(a.records, page.Files...)
	}
	return state.View(func(v *fsm.View) error {
		if known := v.Server(s.ID); known == nil || known.Dropped { // dropped while it sent its inventory
			return fsm.ErrDropped
		}
		if a.judge(v, some); page.Last {
			a.findMissing(v)
		}
		return nil
	})
}
