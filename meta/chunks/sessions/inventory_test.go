package sessions

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

const testPage = 10

// listing is the stream of a server that has all chunks of file 17, as the table says.
type listing struct {
	ctx            context.Context
	messages       chan *metapb.FromServer
	read, answered atomic.Int64 // replicas
}

func (l *listing) Context() context.Context { return l.ctx }

func (l *listing) Recv() (*metapb.FromServer, error) {
	select {
	case m := <-l.messages:
		l.read.Add(int64(len(m.GetInventory().GetReplicas())))
		return m, nil
	case <-l.ctx.Done():
		return nil, l.ctx.Err()
	}
}

func (l *listing) Send(m *metapb.ToServer) error {
	a := m.GetAdmission()
	l.answered.Add(int64(len(a.GetMembers()) + len(a.GetStale()) + len(a.GetUnknown())))
	return nil
}

// newTerm returns a registry with one turn. The servers 1025 and 1026 have so many chunks of file
// 17, besides those of table.
func newTerm(t *testing.T, chunks uint32) (r *Registry, attach func(server uint32, complete bool) *listing) {
	h, client := host{table(t), func() {}}, make([]byte, fsm.ClientIDSize)
	alloc := &fsmpb.Allocate{File: 17, Epoch: 1, Client: client}
	for i := range chunks {
		alloc.Chunks = append(alloc.Chunks, &fsmpb.NewChunk{Index: i, Servers: []uint32{1025, 1026}})
	}
	for i, c := range []*fsmpb.Command{
		{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: "/g", Size: 1 << 40}}},
		{Command: &fsmpb.Command_Grant{Grant: &fsmpb.Grant{File: 17, Holder: &fsmpb.Holder{Id: client}}}},
		{Command: &fsmpb.Command_Allocate{Allocate: alloc}},
	} {
		data, _ := proto.Marshal(c)
		if err, ok := h.Apply(&raft.Log{Index: uint64(100 + i), Type: raft.LogCommand, Data: data}).(error); ok {
			t.Fatal(err)
		}
	}
	r = NewRegistry(h, slog.New(slog.DiscardHandler), func() {})
	r.inventoryTurns = make(chan struct{}, 1)
	t.Cleanup(synctest.Wait) // the sessions end before the table is closed
	return r, func(server uint32, complete bool) *listing {
		l := &listing{ctx: t.Context(), messages: make(chan *metapb.FromServer, chunks)}
		l.messages <- &metapb.FromServer{Message: &metapb.FromServer_Register{Register: &metapb.Register{Id: server, Incarnation: 1}}}
		for first := uint32(0); first < chunks; first += testPage {
			page := &metapb.InventoryPage{Last: complete && first+testPage == chunks}
			for i := range uint32(testPage) {
				page.Replicas = append(page.Replicas, &metapb.Replica{File: 17, Index: first + i, Version: 1, State: StateInSync})
			}
			l.messages <- &metapb.FromServer{Message: &metapb.FromServer_Inventory{Inventory: page}}
		}
		go func() { _ = r.Serve(l, h) }()
		synctest.Wait()
		return l
	}
}

func TestAServerThatWaitsForItsTurnCostsOnePageAndIsNotDown(t *testing.T) {
	for _, chunks := range []uint32{100, 1000} {
		synctest.Test(t, func(t *testing.T) {
			r, attach := newTerm(t, chunks)
			r.inventoryTurns <- struct{}{}
			l := attach(1025, true)
			time.Sleep(2 * inventoryTimeout)
			if n := l.read.Load(); n != testPage {
				t.Errorf("%d of %d replicas were read, want one page", n, chunks)
			}
			for server, waits := range map[uint32]bool{1025: true, 1026: false} {
				state, expected, kept := r.StateOf(server, time.Minute), r.MayComeBack(server), r.Reconnecting(server, 17, time.Now())
				if (state == metapb.Server_INACTIVE) != waits || expected != waits || kept != waits {
					t.Errorf("server %d is %v; expected: %v; protected from drops: %v", server, state, expected, kept)
				}
			}
			<-r.inventoryTurns
			synctest.Wait()
			s := r.Get(1025)
			if s == nil || len(r.inventoryTurns) > 0 {
				t.Fatal("the server is not admitted, or has kept its turn")
			}
			if l.answered.Load() != 0 || s.UnsoundCount() != 4 {
				t.Errorf("%d answers and %d missing replicas, want 0 and the 4 of file 16", l.answered.Load(), s.UnsoundCount())
			}
		})
	}
}

func TestAStalledInventoryKeepsNoOtherServerOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, attach := newTerm(t, 100)
		stalled := attach(1025, false)
		if attach(1026, true); r.Get(1026) != nil {
			t.Error("two servers share one turn")
		}
		if time.Sleep(2 * turnTimeout); r.Get(1026) == nil {
			t.Error("the second server is not admitted")
		}
		if time.Sleep(InactiveAfter); r.MayComeBack(1025) {
			t.Error("the silent server does not count as down")
		}
		stalled.messages <- &metapb.FromServer{Message: &metapb.FromServer_Inventory{Inventory: &metapb.InventoryPage{Last: true}}}
		if synctest.Wait(); r.Get(1025) == nil {
			t.Error("the slow server is not admitted")
		}
	})
}
