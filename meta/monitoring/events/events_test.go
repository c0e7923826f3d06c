package events

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// cluster is a state machine, with one leader after the other.
type cluster struct {
	t       *testing.T
	machine *fsm.Machine
	index   uint64
	entries int // of events
	refuses error
	log     *Log
	holding health.List
}

// run calls f with a cluster, in virtual time.
func run(t *testing.T, level uint64, f func(*cluster)) {
	t.Helper()
	m, err := fsm.New(filepath.Join(t.TempDir(), "fsm.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	c := &cluster{t: t, machine: m}
	if _, err := c.Propose(t.Context(),
		&fsmpb.Command{Command: &fsmpb.Command_Init{Init: &fsmpb.Init{Cluster: "c", ClusterId: make([]byte, fsm.ClusterIDSize), Level: level}}}); err != nil {
		t.Fatal(err)
	}
	c.entries = 0
	synctest.Test(t, func(*testing.T) {
		c.lead()
		f(c)
	})
}

func (c *cluster) View(read func(*fsm.View) error) error { return c.machine.View(read) }

func (c *cluster) Propose(_ context.Context, command *fsmpb.Command) (any, error) {
	if c.refuses != nil {
		return nil, c.refuses
	}
	data, err := proto.Marshal(command)
	if err != nil {
		return nil, err
	}
	c.index++
	c.entries++
	r := c.machine.Apply(&raft.Log{Index: c.index, Type: raft.LogCommand, Data: data})
	err, _ = r.(error)
	return r, err
}

// lead begins another leader's term.
func (c *cluster) lead() { c.log = New(c, slog.New(slog.DiscardHandler)) }

// pass lets time pass, second by second, with the conditions as they are.
func (c *cluster) pass(d time.Duration) {
	for range d / time.Second {
		time.Sleep(time.Second)
		c.log.Observe(c.holding, Servers{Active: 3})
		c.log.Write(context.Background())
	}
}

// begins has a condition hold from now on.
func (c *cluster) begins(code string, severity health.Severity, objects ...string) {
	row, known := catalog.Lookup(code)
	if !known {
		c.t.Fatalf("there is no condition %s", code)
	}
	for _, o := range objects {
		c.holding = append(c.holding, health.Condition{Code: row, Severity: severity, Kind: "disk", Object: o, What: "bad", Since: time.Now()})
	}
}

// says checks what the log says of a code: the messages, with how often and whether they stand.
func (c *cluster) says(code string, want ...string) {
	c.t.Helper()
	var have []string
	for _, e := range c.list(&metapb.ListEventsRequest{}).Events {
		if e.Code != code {
			continue
		}
		text := e.Message
		if e.Count > 1 {
			text += fmt.Sprintf(" ×%d", e.Count)
		}
		if e.Stands {
			text += " !"
		}
		have = append(have, text)
	}
	if strings.Join(have, "|") != strings.Join(want, "|") {
		c.t.Errorf("%s: %q, want %q", code, have, want)
	}
}

func (c *cluster) list(in *metapb.ListEventsRequest) (out *metapb.ListEventsReply) {
	_ = c.View(func(v *fsm.View) error { out = List(v, in); return v.Check() })
	return out
}

const code = "chunk-server-failing"

func TestAConditionIsAnEventWhenItBeginsAndWhenItEnds(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		c.begins(code, health.Degraded, "1", "2")
		c.pass(2 * time.Second)
		c.says(code, "Disks 1, 2: bad !")
		c.says("cluster-health", "The cluster is degraded, with 3 active, 0 inactive and 0 offline chunk servers !")
		c.pass(time.Minute)
		c.holding = nil
		c.pass(2 * time.Second)
		c.says(code, "Disks 1, 2: bad", "Disks 1, 2 have stopped reporting failures (after 63 s)")
		c.says("cluster-health", "The cluster is degraded, with 3 active, 0 inactive and 0 offline chunk servers",
			"The cluster is healthy; active chunk servers: 3 (after 63 s)")
		if c.entries != 2 {
			t.Errorf("%d entries", c.entries)
		}
	})
}

func TestADroppedServerIsNotCalledUpAgain(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		change := func(command *fsmpb.Command) {
			if _, err := c.Propose(t.Context(), command); err != nil {
				t.Fatal(err)
			}
		}
		change(&fsmpb.Command{Command: &fsmpb.Command_CreateServer{CreateServer: &fsmpb.CreateServer{Host: "h"}}})
		c.begins("chunk-server-down", health.Degraded, "1025")
		c.holding[0].Kind = health.ChunkServer
		c.pass(time.Minute)
		change(&fsmpb.Command{Command: &fsmpb.Command_DropServer{DropServer: &fsmpb.DropServer{Id: 1025, Force: true}}})
		c.holding = nil
		c.pass(time.Second)
		c.says("chunk-server-down", "Chunk server 1025: bad", "Chunk server 1025 was removed from the cluster (after 61 s)")
	})
}

func TestTheClusterIsNotCalledHealthyWhileANewFailureSettles(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		c.begins(code, health.Degraded, "1")
		c.pass(time.Minute)
		c.holding = nil
		c.begins("chunks-offline", health.Failure, "v")
		c.pass(2 * time.Second)
		c.says("cluster-health", "The cluster is degraded, with 3 active, 0 inactive and 0 offline chunk servers !")
	})
}

// Without this, each restart of a daemon would be an alarm.
func TestARestartIsNoEvent(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		c.pass(uncertain)
		c.begins("chunk-server-down", health.Degraded, "1")
		c.pass(KindOf("metadata-server-down").Settles - time.Second)
		c.holding = nil
		c.pass(time.Minute)
		if c.entries != 0 {
			t.Errorf("%v", c.list(&metapb.ListEventsRequest{}))
		}
	})
}

func TestANewLeaderRepeatsNothing(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		c.begins("chunk-server-offline", health.Degraded, "1")
		c.begins(code, health.Degraded, "2")
		c.pass(time.Minute)
		before := c.entries
		c.lead()
		c.holding = health.List{{Code: catalog.LeaderChanged, Severity: health.Unknown, Kind: "disk", Object: "1", Since: time.Now()}}
		c.pass(6 * time.Second)
		c.holding = nil
		c.begins("chunk-server-down", health.Degraded, "1") // it counts again how long that lasts
		c.pass(5 * time.Second)
		c.begins(code, health.Degraded, "2") // clients have to report first
		c.pass(time.Minute)
		if c.entries != before {
			t.Errorf("%v", c.list(&metapb.ListEventsRequest{}))
		}
		c.says("chunk-server-offline", "Disk 1: bad !")
	})
}

// The admission of a chunk server can hang for as long as its heartbeats continue.
func TestConditionsBeginWhileAnotherStaysUnknown(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		c.begins("chunk-server-offline", health.Degraded, "1")
		c.pass(time.Minute)
		c.lead()
		c.holding = nil
		c.begins("leader-changed", health.Unknown, "2")
		c.begins("chunk-server-failing", health.Degraded, "3")
		c.pass(2 * time.Minute)
		c.says("chunk-server-failing", "Disk 3: bad !")
		c.says("chunk-server-offline", "Disk 1: bad !") // the unknown state may hide it
		c.says("leader-changed")
		c.says("cluster-health", "The cluster is degraded, with 3 active, 0 inactive and 0 offline chunk servers !")
	})
}

func TestWhatLastsTakesThePlaceOfItsBeginning(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		c.begins("chunk-server-down", health.Degraded, "1")
		c.pass(time.Minute)
		c.holding = nil
		c.begins("chunk-server-offline", health.Degraded, "1")
		c.pass(time.Minute)
		c.says("chunk-server-down", "Disk 1: bad")
		c.says("chunk-server-offline", "Disk 1: bad !")
	})
}

func TestAConditionThatGetsGraverIsSaidAgain(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		for _, s := range []health.Severity{health.Warning, health.Blocked, health.Warning} {
			c.holding = health.List{{Code: catalog.WorkPaused, Severity: s, What: health.Word(s), Since: time.Now()}}
			c.pass(time.Minute)
		}
		c.says("work-paused", "Warning", "Blocked !")
		if last := c.list(&metapb.ListEventsRequest{}).Events; last[len(last)-1].Severity != Info { // the cluster is healthy again
			t.Errorf("%v", last)
		}
	})
}

// Whatever flaps must neither fill the log nor push out the rest.
func TestWhatFlapsIsOneLineAndFewEntries(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		c.pass(uncertain)
		for range 1800 {
			c.begins(code, health.Warning, "1")
			c.pass(time.Second)
			c.holding = nil
			c.pass(time.Second)
			c.log.Report(Event{Code: "setting-changed", What: "a is 1"})
		}
		c.pass(2 * lastPause)
		list := c.list(&metapb.ListEventsRequest{}).Events
		if len(list) != 3 || c.entries > 60 {
			t.Errorf("%d entries for %v", c.entries, list)
		}
		c.says("setting-changed", "A is 1 ×1800")
	})
}

func TestManyObjectsAreOneCondition(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		c.begins(code, health.Warning, "0")
		c.pass(uncertain)
		for i := range 3 * maxSingle {
			c.begins(code, health.Warning, fmt.Sprintf("%03d", i+1))
		}
		c.pass(time.Second)
		c.holding = c.holding[:maxSingle/2] // they recover one by one
		c.pass(time.Minute)
		c.holding = nil
		c.pass(time.Minute)
		c.says(code, "Disk 0: bad", "Disks 0, 001, 002, 003, 004 and 92 more: bad", "Every affected disk has stopped reporting failures (after 77 s)")
	})
}

func TestAnEventNamesEachObjectOnce(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		c.begins("shards-missing", health.Degraded, "a", "b", "a")
		c.pass(uncertain + KindOf("shards-missing").Settles)
		c.says("shards-missing", "Disks a, b: bad !")
	})
}

func TestNothingIsLostWhileItCannotBeWritten(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		c.refuses = fsm.ErrTerm
		c.log.Report(Event{Code: "setting-changed", What: "a is 1"})
		c.log.Report(Event{Code: "setting-changed", What: "a is 1"})
		c.pass(time.Minute)
		c.refuses = nil
		c.pass(time.Second)
		c.says("setting-changed", "A is 1 ×2")
	})
	run(t, fsm.Level-1, func(c *cluster) { // the others are not upgraded yet
		c.log.Report(Event{Code: "setting-changed", What: "a is 1"})
		c.pass(time.Minute)
		if _, err := c.Propose(t.Context(),
			&fsmpb.Command{Command: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Id: "1", Address: "a:1", Level: fsm.Level}}}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Propose(t.Context(), &fsmpb.Command{Command: &fsmpb.Command_RaiseLevel{RaiseLevel: &fsmpb.RaiseLevel{Level: fsm.Level}}}); err != nil {
			t.Fatal(err)
		}
		c.pass(time.Second)
		c.says("setting-changed", "A is 1")
	})
}

// Names that users choose may be long, and contain anything.
func TestEveryEventFits(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		long := strings.Repeat("\x1b\xff€", 2000)
		c.begins(code, health.Warning, long, long[3:])
		c.begins("no-room", health.Blocked, long)
		c.log.Report(Event{Code: "setting-changed", Objects: []string{long}, What: long})
		c.pass(time.Second)
		list := c.list(&metapb.ListEventsRequest{}).Events
		if len(list) != 4 {
			t.Fatalf("%d events", len(list))
		}
		for _, e := range list {
			if strings.Contains(e.Message, "\x1b") {
				t.Errorf("%q", e.Message)
			}
		}
	})
}

func TestEventsAreListed(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		c.log.Report(Event{Code: "setting-changed", What: "a"})
		c.log.Report(Event{Code: "leader-changed", Objects: []string{"1"}, What: "b", Severity: Warning})
		c.pass(2 * time.Second)
		middle := time.Now().UnixMilli()
		c.log.Report(Event{Code: "setting-changed", What: "c", Severity: Error})
		c.pass(2 * time.Second)
		for want, in := range map[string]*metapb.ListEventsRequest{
			"1A 2Metadata server 1: b 3C ": {}, "3C ": {After: 2}, " 3C": {Limit: 1}, "2Metadata server 1: b 3C": {Least: Warning},
			"2Metadata server 1: b": {Systems: []string{Journal}}, "3C": {SinceUnixMs: middle},
		} {
			have := ""
			for _, e := range c.list(in).Events {
				have += fmt.Sprint(e.Number, e.Message, " ")
			}
			if strings.TrimSpace(have) != strings.TrimSpace(want) {
				t.Errorf("%v: %s, want %s", in, have, want)
			}
		}
	})
}

func TestTheManualHasEveryEvent(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/events.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "## All events")
	for _, k := range Kinds {
		if strings.Contains(table, "`"+k.Code+"`") == k.IsCondition() {
			t.Errorf("docs/reference/events.md must list %s unless it is a condition", k.Code)
		}
	}
}

func TestABurstOfOneKindDisplacesNoOtherEvent(t *testing.T) {
	l := New(nil, slog.New(slog.DiscardHandler))
	for i := range 2 * maxQueued {
		l.Report(Event{Code: "file-removed", Objects: []string{fmt.Sprint(i)}, What: "was removed"})
	}
	l.Report(Event{Code: "node-revoked", What: "was revoked"})
	var total uint64
	for _, h := range l.queue {
		total += h.count
	}
	if l.lost != 0 || total != 2*maxQueued+1 || len(l.queue) > 2*many {
		t.Errorf("%d lines count %d events, and %d are lost", len(l.queue), total, l.lost)
	}
}

// stalled is a state whose commits wait until they are released.
type stalled struct {
	State
	release chan struct{}
}

func (s stalled) Propose(ctx context.Context, c *fsmpb.Command) (any, error) {
	<-s.release
	return s.State.Propose(ctx, c)
}

func TestAFlushGivesUpBehindAStalledCommit(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		state := stalled{c, make(chan struct{})}
		log := New(state, slog.New(slog.DiscardHandler))
		log.Report(Event{Code: "setting-changed", What: "a"})
		go log.Write(context.Background())
		synctest.Wait()
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		log.Write(ctx)
		close(state.release)
		synctest.Wait()
		c.says("setting-changed", "A")
	})
}

func TestATenantSuppressesOnlyItsOwnEvents(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		create := func(tenant, name string) {
			c.log.Report(Event{Code: "volume-created", Objects: []string{name}, What: "{was|were} created", Tenant: tenant})
		}
		for i := range many + 5 {
			create("/a", fmt.Sprint("a/", i))
		}
		create("", "early")
		c.pass(time.Second)
		create("", "late")
		create("/b", "b/v")
		c.pass(time.Second)
		time.Sleep(time.Hour)
		create("/a", "a/again")
		c.pass(time.Second)
		var want []string
		for i := range many {
			want = append(want, fmt.Sprintf("Volume a/%d was created", i))
		}
		c.says("volume-created", append(want, "Volume early was created",
			"Further volume-created events were suppressed because there are too many to list for tenant a ×5",
			"Volume late was created", "Volume b/v was created", "Volume a/again was created")...)
	})
}
