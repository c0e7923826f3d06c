package sessions

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// table is a state machine with /f, file 16, whose chunks 0 to 4 are in sync on 1025 and 1026; from
// chunk 4, 1025 has been dropped.
func table(t testing.TB) *fsm.Machine {
	t.Helper()
	m, err := fsm.New(filepath.Join(t.TempDir(), "fsm.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	client := make([]byte, fsm.ClientIDSize)
	alloc := &fsmpb.Allocate{File: 16, Epoch: 1, Client: client}
	for i := range uint32(5) {
		alloc.Chunks = append(alloc.Chunks, &fsmpb.NewChunk{Index: i, Servers: []uint32{1025, 1026}})
	}
	for i, c := range []*fsmpb.Command{
		{Command: &fsmpb.Command_CreateServer{CreateServer: &fsmpb.CreateServer{}}},
		{Command: &fsmpb.Command_CreateServer{CreateServer: &fsmpb.CreateServer{}}},
		{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: "/f", Size: 1 << 30}}},
		{Command: &fsmpb.Command_Grant{Grant: &fsmpb.Grant{File: 16, Holder: &fsmpb.Holder{Id: client}}}},
		{Command: &fsmpb.Command_Allocate{Allocate: alloc}},
		{Command: &fsmpb.Command_Alter{Alter: &fsmpb.Alter{Files: []*fsmpb.FileChanges{{File: 16,
			Changes: []*fsmpb.Change{{Index: 4, Version: 1, Drop: []uint32{1025}}}}}}}},
	} {
		data, err := proto.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		if err, ok := m.Apply(&raft.Log{Index: uint64(i + 1), Type: raft.LogCommand, Data: data}).(error); ok {
			t.Fatal(err)
		}
	}
	return m
}

func judged(t *testing.T, server uint32, all ...held) *admission {
	t.Helper()
	a := &admission{server: server}
	if err := table(t).View(func(v *fsm.View) error { a.judge(v, all); a.findMissing(v); return nil }); err != nil {
		t.Fatal(err)
	}
	return a
}

func indices(list []*metapb.ChunkAt) (out []uint32) {
	for _, c := range list {
		out = append(out, c.Index)
	}
	slices.Sort(out)
	return out
}

func keysOf(list []fsm.ChunkKey) (out []uint32) {
	for _, k := range list {
		out = append(out, k.Index)
	}
	slices.Sort(out)
	return out
}

// R6: the chunk table decides about each replica of an inventory, not the server's own record.
func TestAnInventoryIsJudgedByTheChunkTable(t *testing.T) {
	a := judged(t, 1025,
		held{key: keyOf(16, 0), version: 1, state: StateInSync, cause: CauseNone},
		held{key: keyOf(16, 1), version: 1, state: StateInSync, cause: CauseProcessDied},
		held{key: keyOf(16, 2), version: 1, state: StateInSync, cause: CauseMachineDied},
		// chunk 3 is not there
		held{key: keyOf(16, 4), version: 1, state: StateInSync, cause: CauseNone}, // dropped meanwhile
		held{key: keyOf(16, 9), version: 1, state: StateInSync, cause: CauseNone}, // never allocated
		held{key: keyOf(99, 1), version: 1, state: StateInSync, cause: CauseNone}, // no such file
	)
	for what, c := range map[string]struct{ got, want []uint32 }{
		"bump":           {indices(a.bump), nil},
		"stale":          {indices(a.stale), []uint32{4}},
		"unknown":        {indices(a.unknown), []uint32{1, 9}},
		"process":        {keysOf(a.unsound[ProcessDied]), []uint32{1}},
		"machine":        {keysOf(a.unsound[MachineDied]), []uint32{2}},
		"missing":        {keysOf(a.unsound[Missing]), []uint32{3}},
		"leftover":       {keysOf(a.leftover), []uint32{1, 9}}, // chunk 4 is a former member's: the base of a rebuild
		"not unverified": {keysOf(a.unsound[Sound]), nil},
	} {
		if !slices.Equal(c.got, c.want) {
			t.Errorf("%s: %v, want %v", what, c.got, c.want)
		}
	}
}

func TestOnlyMembersThatDifferAreAnswered(t *testing.T) {
	a := judged(t, 1026, held{key: keyOf(16, 0), version: 1, state: StateInSync}, held{key: keyOf(16, 1), version: 1, state: StateSyncing},
		held{key: keyOf(16, 4), version: 1, state: StateInSync})
	if !slices.Equal(indices(a.bump), []uint32{1, 4}) || a.bump[1].Version != 2 {
		t.Errorf("%v", a.bump)
	}
}

func TestAMemberThatCallsItselfStaleIsDamaged(t *testing.T) {
	a := judged(t, 1025, held{key: keyOf(16, 0), version: 1, state: StateStale, cause: CauseNone})
	if !slices.Contains(keysOf(a.unsound[Missing]), 0) {
		t.Errorf("%v", a.unsound)
	}
}

// Otherwise the leader could drop another replica in favour of one that its server is about to
// report as bad.
func TestAMemberThatWasFoundBadIsSoBeforeItIsAdmitted(t *testing.T) {
	a := judged(t, 1025, held{key: keyOf(16, 0), version: 1, state: StateInSync, damaged: true},
		held{key: keyOf(16, 1), version: 1, state: StateInSync, cause: CauseProcessDied, damaged: true}) // this is resolved first
	if !slices.Equal(keysOf(a.unsound[Corrupt]), []uint32{0}) || !slices.Equal(keysOf(a.unsound[ProcessDied]), []uint32{1}) {
		t.Errorf("%v", a.unsound)
	}
}

// A source that was cleared before the table followed is newer than the table, and keeps its
// version.
func TestAMemberAheadOfTheTableKeepsItsVersion(t *testing.T) {
	a := judged(t, 1025, held{key: keyOf(16, 0), version: 2, state: StateInSync, cause: CauseNone})
	if len(a.bump) != 1 || a.bump[0].Version != 2 {
		t.Errorf("%v", a.bump)
	}
}

func TestAnAdmissionIsCutIntoPages(t *testing.T) {
	a := &admission{}
	for i := range uint32(2*admissionPage + 1) {
		a.bump = append(a.bump, &metapb.ChunkAt{Index: i})
	}
	a.stale = []*metapb.ChunkAt{{Index: 1}}
	total, last := 0, 0
	for _, p := range a.pages() {
		total += len(p.Members) + len(p.Stale) + len(p.Unknown)
		if p.Last {
			last++
		}
		if len(p.Members) > admissionPage {
			t.Errorf("a page of %d", len(p.Members))
		}
	}
	if total != len(a.bump)+1 || last != 1 {
		t.Errorf("%d chunks, %d last pages", total, last)
	}
}

// joining is the stream of a chunk server that has just sent its Register message.
type joining struct {
	ctx  context.Context
	reg  *metapb.Register
	sent []*metapb.ToServer
}

func (j *joining) Context() context.Context { return j.ctx }

func (j *joining) Recv() (*metapb.FromServer, error) {
	return &metapb.FromServer{Message: &metapb.FromServer_Register{Register: j.reg}}, nil
}

func (j *joining) Send(m *metapb.ToServer) error {
	j.sent = append(j.sent, m)
	return nil
}

// host is a leader that is about to end.
type host struct {
	*fsm.Machine
	registered func()
}

func (h host) Registered(context.Context, *metapb.Register) error   { h.registered(); return nil }
func (h host) Propose(context.Context, *fsmpb.Command) (any, error) { return nil, fsm.ErrLevel }
func (h host) Verifying() bool                                      { return false }
func (h host) EndSyncing(context.Context, uint32) error             { return nil }
func (h host) BadReplicas(*Session, *metapb.BadReplicas)            {}

// A server that is refused stops serving its clients. A change of leader is no reason for that.
func TestAServerIsNotRefusedByALeaderThatEnds(t *testing.T) {
	h := host{Machine: table(t)}
	r := NewRegistry(h, slog.New(slog.DiscardHandler), func() {})
	h.registered = r.Close
	j := &joining{ctx: t.Context(), reg: &metapb.Register{Id: 1025, Incarnation: 1}}
	if err := r.Serve(j, h); !errors.Is(err, ErrClosed) {
		t.Errorf("%v, want ErrClosed", err)
	}
	if len(j.sent) > 0 {
		t.Errorf("it is told %v", j.sent)
	}
}
