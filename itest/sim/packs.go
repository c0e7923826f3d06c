package sim

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"pstorage/cs/store"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// encodings are the attributes among which volumes are converted. Each survives as many failures as
// three replicas do, which is what the faults assume.
var encodings = []*metapb.Attributes{
	{Encoding: "3+2", Compression: packpb.None},
	{Encoding: "2+2", Compression: packpb.Zstd},
	{Encoding: "2+3", Compression: packpb.Zstd},
	{Encoding: packpb.None, Compression: packpb.Zstd},
	{Encoding: packpb.None, Compression: packpb.None},
}

// longestEncoding is how long the cluster keeps an encoding at most.
const longestEncoding = 20 * time.Second

// packEverything is the parameter without which the few blocks of a simulation stay replicated.
var packEverything = map[string]string{"mds.pack.repack_percent": "0"}

// convertContinuously changes the encoding of all volumes until the workload ends.
func (s *Sim) convertContinuously() {
	admin, err := s.metaClient("admin")
	if err != nil {
		s.wrong("the converter cannot connect: %v", err)
		return
	}
	defer admin.Close()
	r := rand.New(rand.NewPCG(s.options.Seed, 7))
	set := func(a *metapb.Attributes) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, err := admin.SetAttributes(ctx, &metapb.SetAttributesRequest{Path: "/", Attributes: a})
		s.trace.logf("converter", "%v: %v", a, err)
	}
	packed, plain := encodings[:len(encodings)-1], encodings[len(encodings)-1]
	if s.options.Seed%2 == 1 { // a short run might never be unpacked by chance
		s.convertBothWays(func() { set(packed[0]) }, func() { set(plain) })
	}
	for choices := packed; !s.ended(); choices = encodings {
		set(choices[r.IntN(len(choices))])
		s.pause(time.Duration(r.Int64N(int64(longestEncoding))))
	}
}

// convertBothWays alternates two settings until a chunk is unpacked. The first packs may be deleted
// before that, so it outlasts a short workload by some seconds.
func (s *Sim) convertBothWays(pack, unpack func()) {
	const phase, maxOvertime = 3, 15 // seconds
	for since, overtime := 0, 0; overtime < maxOvertime && !s.hasFound() && !s.hasOrdered("unpack"); time.Sleep(time.Second) {
		if s.hasOrdered("adopt") {
			since++
		}
		if since > 0 && since/phase%2 == 0 {
			unpack()
		} else {
			pack()
		}
		if s.stopping() {
			overtime++
		}
	}
}

func (s *Sim) ended() bool { return s.stopping() || s.hasFound() }

// packsInUse returns the pack of each replica in sync that has one.
func (c *chunkServer) packsInUse() map[fsm.ChunkKey]uint64 {
	packs := map[fsm.ChunkKey]uint64{}
	if st := c.store; st != nil {
		for r := range st.Inventory {
			if r.Pack.ID != 0 && r.State == store.InSync {
				packs[fsm.ChunkKey{File: r.ID.File, Index: r.ID.Index}] = r.Pack.ID
			}
		}
	}
	return packs
}

// checkPacks finds members whose pack has been released.
func (s *Sim) checkPacks() {
	for _, c := range s.servers {
		missing := c.packsInUse()
		s.view(func(v *fsm.View) {
			maps.DeleteFunc(missing, func(k fsm.ChunkKey, id uint64) bool {
				var rec fsm.Chunk
				return v.Packs().Get(id) != nil || !v.Chunk(k, &rec) || !slices.Contains(rec.Insync, c.id)
			})
		})
		for k, id := range c.packsInUse() {
			if missing[k] == id {
				s.wrong("chunk %v on %s uses pack %d, which is not in the table", k, c.name, id)
			}
		}
	}
}

// strayShards returns a shard that a server has and should not have, or lacks, or an unused pack.
func (s *Sim) strayShards() (found string) {
	has, used := map[packpb.ShardName]uint32{}, map[uint64]bool{}
	for _, c := range s.servers {
		for r := range c.store.Inventory {
			used[r.Pack.ID] = true
			if !packpb.IsShard(r.ID.File) {
				continue
			}
			has[packpb.ShardIn(r.ID.File, r.ID.Index)] = c.id
			if r.State != store.InSync || r.Unverified != store.Sound || r.Damaged || r.Version != packpb.ShardComplete {
				found = fmt.Sprintf("%s has the incomplete shard %+v", c.name, r)
			}
		}
	}
	s.view(func(v *fsm.View) {
		for p := range v.Packs().From(0) {
			for number, shard := range p.Shards {
				if has[p.Name(number)] != shard.Server || !used[p.Identity.Id] && !p.Stranded() {
					found = fmt.Sprintf("shard %d of the pack %v is on server %d; in use: %v", number, p, has[p.Name(number)], used[p.Identity.Id])
				}
				delete(has, p.Name(number))
			}
		}
		maps.DeleteFunc(has, func(name packpb.ShardName, _ uint32) bool { return v.Packs().IsOrphaned(name.Pack) })
	})
	for name, server := range has {
		found = fmt.Sprintf("server %d has the shard %+v without a record", server, name)
	}
	return found
}

// orderTap shows a script the orders about packs before their chunk server gets them. Each waits
// for the script alone, and other messages pass it. It also reports each command and its result as
// a step.
type orderTap struct {
	metapb.ChunkServersClient
	server *chunkServer
}

type attachStream = grpc.BidiStreamingClient[metapb.FromServer, metapb.ToServer]

// Attach implements metapb.ChunkServersClient.
func (t orderTap) Attach(ctx context.Context, options ...grpc.CallOption) (attachStream, error) {
	stream, err := t.ChunkServersClient.Attach(ctx, options...)
	if err != nil {
		return nil, err
	}
	tapped := &tappedStream{attachStream: stream, s: t.server.s, server: t.server, messages: make(chan *metapb.ToServer), ended: make(chan struct{})}
	go tapped.pump(ctx, t.server)
	return tapped, nil
}

// LocatePack implements metapb.ChunkServersClient.
func (t orderTap) LocatePack(ctx context.Context, in *packpb.GetPackRequest, options ...grpc.CallOption) (*packpb.Located, error) {
	defer awaitCleared(&t.server.s.stalled.locations)
	return t.ChunkServersClient.LocatePack(ctx, in, options...)
}

type tappedStream struct {
	attachStream
	s        *Sim
	server   *chunkServer
	steps    sync.Map // the IDs of the commands that were steps
	withheld *metapb.FromServer
	messages chan *metapb.ToServer
	ended    chan struct{}
	err      error // set before ended is closed
}

func (t *tappedStream) pump(ctx context.Context, c *chunkServer) {
	defer close(t.ended)
	pass := func(m *metapb.ToServer) {
		select {
		case t.messages <- m:
		case <-ctx.Done():
		}
	}
	for {
		var m *metapb.ToServer
		if m, t.err = t.attachStream.Recv(); t.err != nil {
			return
		}
		order := m.GetCommand().GetPack()
		if order != nil && order.GetSurvey() == nil {
			c.s.countOrder(order)
		}
		if command := m.GetCommand(); command != nil && order.GetSurvey() == nil {
			t.steps.Store(command.Id, true)
			t.step()
		}
		if see := c.s.onOrder.Load(); see != nil && order != nil {
			go func() {
				(*see)(c, order)
				m.Committed = nil // it may be behind by now
				pass(m)
			}()
		} else {
			pass(m)
		}
	}
}

func (t *tappedStream) step() {
	if see := t.s.onStep.Load(); see != nil {
		(*see)(t.server)
	}
}

// Send implements attachStream. A stalled report goes out with a later message.
func (t *tappedStream) Send(m *metapb.FromServer) error {
	if _, is := t.steps.LoadAndDelete(m.GetResult().GetId()); is {
		t.step()
	}
	switch stalled := t.s.stalled.written.Load(); {
	case stalled && t.withheld == nil && m.GetResult().GetPack().GetShardSize() > 0:
		t.withheld = m
		return nil
	case !stalled && t.withheld != nil:
		if err := t.attachStream.Send(t.withheld); err != nil {
			return err
		}
		t.withheld = nil
	}
	return t.attachStream.Send(m)
}

// Recv implements attachStream.
func (t *tappedStream) Recv() (*metapb.ToServer, error) {
	select {
	case m := <-t.messages:
		return m, nil
	case <-t.ended:
		return nil, t.err
	}
}

func (s *Sim) countOrder(o *packpb.Order) {
	m := o.ProtoReflect()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.orders[string(m.WhichOneof(m.Descriptor().Oneofs().Get(0)).Name())]++
}

func (s *Sim) hasOrdered(kind string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.orders[kind] > 0
}
