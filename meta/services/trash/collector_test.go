package trash

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/events"
)

const (
	chunkSize = 64 << 20
	capacity  = 100 * chunkSize
)

// site is a state machine with two chunk servers, and a leader whose clock the test advances.
type site struct {
	*fsm.Machine
	t         *testing.T
	index     uint64
	now       time.Duration
	servers   []uint32
	fleet     balance.Fleet
	purged    []string
	collector *Collector
}

func newSite(t *testing.T) *site {
	m, err := fsm.New(filepath.Join(t.TempDir(), "fsm.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	s := &site{Machine: m, t: t, now: time.Second, fleet: balance.Fleet{}}
	s.do(&fsmpb.Command{Command: &fsmpb.Command_Init{Init: &fsmpb.Init{Cluster: "c", ClusterId: make([]byte, 16), Level: fsm.Level}}})
	for range 2 {
		id := s.do(&fsmpb.Command{Command: &fsmpb.Command_CreateServer{CreateServer: &fsmpb.CreateServer{}}}).(*fsmpb.Server).Id
		s.servers, s.fleet[id] = append(s.servers, id), &balance.Server{Active: true, Free: capacity}
	}
	s.collector = NewCollector(s, s, slog.New(slog.DiscardHandler))
	return s
}

func (s *site) do(c *fsmpb.Command) any {
	s.t.Helper()
	data, _ := proto.Marshal(c)
	s.index++
	result := s.Apply(&raft.Log{Index: s.index, Type: raft.LogCommand, Data: data})
	if err, failed := result.(error); failed {
		s.t.Fatal(err)
	}
	return result
}

func (s *site) Verifying() bool               { return false }
func (s *site) Fleet(*fsm.View) balance.Fleet { return s.fleet }
func (s *site) Now() time.Duration            { return s.now }
func (s *site) Report(e events.Event)         { s.purged = append(s.purged, e.Objects[0]+" "+e.Code) }

func (s *site) Purge(_ context.Context, ids []uint64) ([]string, error) {
	return s.do(&fsmpb.Command{Command: &fsmpb.Command_PurgeTrash{PurgeTrash: &fsmpb.PurgeTrash{Ids: ids}}}).([]string), nil
}

func (s *site) Store(context.Context) {
	s.do(&fsmpb.Command{Request: &fsmpb.Request{Key: fmt.Appendf(nil, "%16d", s.index), Time: int64(s.now)}, Command: &fsmpb.Command_Reply{Reply: &fsmpb.Reply{}}})
}

// create creates a volume with so many chunks on a server.
func (s *site) create(name string, server, chunks int) {
	client := make([]byte, fsm.ClientIDSize)
	f := s.do(&fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: "/" + name, Size: uint64(chunks) * chunkSize,
		Attributes: &fsmpb.Attributes{Norm: 1, Min: 1, ChunkSize: chunkSize, Trash: 3600}}}}).(*fsm.File)
	s.do(&fsmpb.Command{Command: &fsmpb.Command_Grant{Grant: &fsmpb.Grant{File: f.ID, Holder: &fsmpb.Holder{Id: client}}}})
	allocate := &fsmpb.Allocate{File: f.ID, Epoch: 1, Client: client}
	for i := range chunks {
		allocate.Chunks = append(allocate.Chunks, &fsmpb.NewChunk{Index: uint32(i), Servers: []uint32{s.servers[server]}})
	}
	s.do(&fsmpb.Command{Command: &fsmpb.Command_Allocate{Allocate: allocate}})
}

// discard creates a volume, and puts it in the trash for an hour, at a date.
func (s *site) discard(name string, server, chunks int, date int64) {
	s.create(name, server, chunks)
	s.do(&fsmpb.Command{Moment: &fsmpb.Moment{Unix: date, Clock: int64(s.now)},
		Command: &fsmpb.Command_Remove{Remove: &fsmpb.RemoveNode{Path: "/" + name, Force: true}}})
}

// leave sets the free space of the first server, in chunks.
func (s *site) leave(chunks uint64) {
	server := s.fleet[s.servers[0]]
	server.Free, server.Used = chunks*chunkSize, capacity-chunks*chunkSize
}

// write has clients fill the first server at so many chunks per second, until some are left.
func (s *site) write(rate, left uint64) {
	for free := s.fleet[s.servers[0]].Free / chunkSize; free > left; {
		s.pass(time.Second)
		free -= min(rate, free-left)
		s.leave(free)
	}
}

// sweep removes the garbage of the first server.
func (s *site) sweep() {
	swept := &fsmpb.Swept{Server: s.servers[0]}
	_ = s.View(func(v *fsm.View) error {
		v.Garbage(swept.Server, func(b *fsm.Block) bool {
			swept.Blocks = append(swept.Blocks, &fsmpb.SweptBlock{File: b.File, Block: b.Number})
			return true
		})
		return nil
	})
	s.do(&fsmpb.Command{Command: &fsmpb.Command_Swept{Swept: swept}})
}

// pass runs the collector for a while, and checks what it has purged meanwhile.
func (s *site) pass(d time.Duration, want ...string) {
	s.t.Helper()
	s.purged = nil
	for end := s.now + d; s.now < end; {
		s.now += interval
		s.collector.collect(s.t.Context())
	}
	if !slices.Equal(s.purged, want) {
		s.t.Errorf("at %v: purged %s, want %s", s.now, strings.Join(s.purged, ", "), want)
	}
}

func TestEntriesExpireByElapsedTimeAcrossLeadersAndWhateverTheDate(t *testing.T) {
	s := newSite(t)
	s.discard("past", 0, 1, 1)
	s.discard("future", 0, 1, 1<<40)
	s.pass(30*time.Minute + 30*time.Second)
	_ = s.View(func(v *fsm.View) error { s.now = v.RequestLog().Newest; return nil }) // a new leader
	s.collector = NewCollector(s, s, slog.New(slog.DiscardHandler))
	s.pass(29 * time.Minute)
	s.pass(30*time.Second+clockInterval, "past trash-expired", "future trash-expired")
}

func TestOnlyTheOldestEntriesOfAFullServerArePurgedAndOnlyAsNeeded(t *testing.T) {
	s := newSite(t)
	s.discard("elsewhere", 1, 5, 1)
	for _, name := range []string{"a", "b", "c", "d"} {
		s.discard(name, 0, 3, 1)
	}
	s.leave(40)
	s.write(10, 10)
	s.pass(time.Second)
	s.leave(6)
	s.pass(2*reportTime, "a trash-evicted", "b trash-evicted") // their space is still being freed
	s.sweep()
	s.pass(interval) // and has not been reported yet
	s.leave(9)       // they held less than their chunks can
	s.pass(reportTime, "c trash-evicted")
	s.sweep()
	s.leave(12)
	s.pass(time.Minute)
}

func (s *site) wantForecast(path string, want bool) {
	s.t.Helper()
	_ = s.View(func(v *fsm.View) error {
		if f, err := v.Lookup(path); err != nil || s.collector.NeedsSpaceOf(v, f.ID) != want {
			s.t.Errorf("the space of %s is needed: want %v (%v)", path, want, err)
		}
		return nil
	})
}

func TestAWellFilledClusterKeepsItsTrashUntilWritesNeedTheSpace(t *testing.T) {
	s := newSite(t)
	s.leave(8)
	s.discard("a", 0, 10, 1)
	s.create("here", 0, 1)
	s.create("elsewhere", 1, 1)
	for free := uint64(8); free > 1; free-- { // a slow writer
		s.leave(free)
		s.pass(time.Minute)
		s.wantForecast("/here", false)
	}
	s.leave(1)
	s.pass(2*sampleInterval, "a trash-evicted")
	s.wantForecast("/here", true)
	s.wantForecast("/elsewhere", false)
}

func TestTheTrashGivesWayBeforeTheReserveForOverwritesIsReached(t *testing.T) {
	s := newSite(t)
	s.discard("a", 0, 10, 1)
	s.leave(15)
	s.fleet[s.servers[0]].Reserved = 15 * chunkSize
	s.pass(time.Minute, "a trash-evicted")
}

func TestAFullServerDoesNotWaitLongForSpaceThatIsNotFreed(t *testing.T) {
	s := newSite(t)
	s.discard("a", 0, 10, 1)
	s.discard("b", 0, 10, 1)
	s.leave(0)
	s.pass(maxWaitWhenFull, "a trash-evicted")
	s.pass(reportTime, "b trash-evicted")
}

func (s *site) tenant(name string, quota uint64) {
	s.do(&fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: "/" + name, Directory: true}}})
	s.do(&fsmpb.Command{Command: &fsmpb.Command_SetQuota{SetQuota: &fsmpb.SetQuota{Path: "/" + name, Limit: quota * chunkSize}}})
}

func TestATenantDisplacesItsOwnEntriesFirst(t *testing.T) {
	for _, c := range []struct {
		quota, victim uint64 // in chunks
		want          string
	}{
		{2, 1, "ci/jobs/0"}, {2, 20, "ci/jobs/0"}, // beyond its quota, however much the other one holds
		{1000, 5, "ci/jobs/0"}, {1000, 20, "shop/db"}, // within its quota, the one that holds the most
	} {
		s := newSite(t)
		s.tenant("shop", c.victim)
		s.tenant("ci", c.quota)
		s.tenant("ci/jobs", 2000)
		s.discard("shop/db", 0, int(c.victim), 1)
		s.do(&fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: "/shop/db", Size: c.victim * chunkSize}}})
		for i := range 4 {
			s.discard(fmt.Sprint("ci/jobs/", i), 0, 2, 1)
		}
		s.leave(0)
		s.pass(maxWaitWhenFull, c.want+" trash-evicted")
	}
}

func TestTheTrashWaitsForTheAcceptanceOfARecoveryAndThenForItsWholeRetention(t *testing.T) {
	s := newSite(t)
	s.discard("a", 0, 10, 1)
	begin := &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_Begin_{Begin: &fsmpb.ChangeReview_Begin{}}}
	s.do(&fsmpb.Command{Command: &fsmpb.Command_ChangeReview{ChangeReview: begin}})
	s.leave(0)
	s.pass(2 * time.Hour)
	s.leave(50)
	accept := &fsmpb.ChangeReview_Accept{}
	_ = s.View(func(v *fsm.View) error {
		accept.Id = fsm.ReviewOf(v).ID()
		v.EachTrashed(0, func(file uint64, _ *fsmpb.Node) bool { accept.Trashed = append(accept.Trashed, file); return true })
		return nil
	})
	s.do(&fsmpb.Command{Moment: &fsmpb.Moment{Clock: int64(s.now)},
		Command: &fsmpb.Command_ChangeReview{ChangeReview: &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_Accept_{Accept: accept}}}})
	s.pass(59 * time.Minute)
	s.pass(2*time.Minute, "a trash-expired")
}

func TestTheTrashGivesWayToPausedWork(t *testing.T) {
	s := newSite(t)
	s.discard("a", 0, 10, 1)
	s.leave(15)
	s.fleet.SetAside(0, 15)
	s.pass(time.Minute)
	s.fleet[s.servers[0]].Wanted = true
	s.pass(time.Minute, "a trash-evicted")
}
