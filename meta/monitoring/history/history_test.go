package history

import (
	"context"
	"encoding/hex"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

const gib = 1 << 30

// cluster is a state machine, with one leader after the other.
type cluster struct {
	*fsm.Machine
	t        *testing.T
	recorder *Recorder
	depose   context.CancelFunc

	mu             sync.Mutex
	status         *metapb.StatusReply
	entries, bytes int
}

// run calls f with a healthy cluster, in virtual time, which begins at midnight.
func run(t *testing.T, level uint64, f func(*cluster)) {
	m, err := fsm.New(filepath.Join(t.TempDir(), "fsm.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{Machine: m, t: t, depose: func() {}, status: &metapb.StatusReply{Health: metapb.Condition_HEALTHY,
			Allocatable: &metapb.FileSpace{Available: 1000 * gib, Capacity: 2000 * gib},
			Servers:     []*metapb.Server{{Id: 1025, State: metapb.Server_ACTIVE}, {Id: 1026, State: metapb.Server_ACTIVE}, {Id: 1027, State: metapb.Server_DROPPED}}}}
		if _, err := c.Propose(t.Context(),
			&fsmpb.Command{Command: &fsmpb.Command_Init{Init: &fsmpb.Init{Cluster: "c", ClusterId: make([]byte, fsm.ClusterIDSize), Level: level}}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // so that no reading falls on the moment of a change
		c.lead()
		time.Sleep(time.Second)
		f(c)
	})
}

func (c *cluster) Propose(_ context.Context, command *fsmpb.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	data, _ := proto.Marshal(command)
	c.entries++
	c.bytes += len(data)
	r := c.Apply(&raft.Log{Index: uint64(c.entries), Type: raft.LogCommand, Data: data})
	if err, failed := r.(error); failed {
		c.t.Errorf("refused: %v", err)
	}
	return r, nil
}

func (c *cluster) Status(context.Context, *metapb.StatusRequest) (*metapb.StatusReply, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return proto.CloneOf(c.status), nil
}

func (c *cluster) lead() {
	c.depose()
	var ctx context.Context
	ctx, c.depose = context.WithCancel(c.t.Context())
	c.recorder = New(c, slog.New(slog.DiscardHandler))
	go c.recorder.Run(ctx)
}

// during changes the status, and lets time pass.
func (c *cluster) during(d time.Duration, change func(*metapb.StatusReply)) {
	c.mu.Lock()
	change(c.status)
	c.mu.Unlock()
	time.Sleep(d)
}

func (c *cluster) get(in *metapb.GetHistoryRequest) *metapb.GetHistoryReply {
	c.t.Helper()
	out, err := c.recorder.Get(in)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

func TestTheLastDayIsKeptForOneSmallEntryAMinute(t *testing.T) {
	effort.Slow(t)
	run(t, fsm.Level, func(c *cluster) {
		time.Sleep(Kept + 2*time.Hour)
		all := c.get(&metapb.GetHistoryRequest{}).Samples
		if first := time.Unix(all[0].StartUnix, 0); len(all) != fsm.SampleSlots || time.Since(first) > Kept {
			t.Errorf("%d samples from %v on", len(all), first)
		}
		if minutes := 26 * 60; c.entries > minutes+1 || c.bytes > minutes*100 {
			t.Errorf("%d entries of %d bytes in %d minutes", c.entries, c.bytes, minutes)
		}
		if day := c.get(&metapb.GetHistoryRequest{MostSamples: 49}); day.StepSeconds != 1800 || len(day.Samples) != 49 {
			t.Errorf("%d steps of %d s", len(day.Samples), day.StepSeconds)
		}
		if hour := c.get(&metapb.GetHistoryRequest{SinceUnix: time.Now().Add(-time.Hour).Unix()}); len(hour.Samples) != 61 {
			t.Errorf("%d samples touch the last hour", len(hour.Samples))
		}
	})
}

func TestANewLeaderGoesOnAndLeavesAGapForTheTimeWithoutOne(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		time.Sleep(3*time.Minute + 30*time.Second)
		c.depose()
		time.Sleep(2 * time.Minute)
		c.lead()
		c.during(time.Minute, func(s *metapb.StatusReply) { s.Conditions = []*metapb.Condition{{Code: "leader-changed"}} })
		c.during(time.Minute, func(s *metapb.StatusReply) { s.Conditions = nil })
		var minutes []int
		for _, s := range c.get(&metapb.GetHistoryRequest{}).Samples {
			minutes = append(minutes, time.Unix(s.StartUnix, 0).UTC().Minute())
		}
		if want := []int{0, 1, 2, 6, 7}; !slices.Equal(minutes, want) {
			t.Errorf("minutes %v, want %v", minutes, want)
		}
		c.depose()
		time.Sleep(Kept)
		if old := c.get(&metapb.GetHistoryRequest{}).Samples; len(old) != 0 {
			t.Errorf("%d samples of yesterday", len(old))
		}
	})
}

func TestAStepHasTheWorstStateAndTheAverageLoad(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		c.during(45*time.Minute, func(s *metapb.StatusReply) {
			s.Io, s.Health = &metapb.IO{Writes: 100, WriteBytes: 4000, LatencyUs: 1000, LatencyMaxUs: 2000}, metapb.Condition_WARNING
			s.Conditions = []*metapb.Condition{{Code: "disk-smart"}}
		})
		c.during(15*time.Minute, func(s *metapb.StatusReply) {
			s.Io, s.Health, s.Degraded = &metapb.IO{Writes: 300, WriteBytes: 8000, LatencyUs: 5000, LatencyMaxUs: 90000}, metapb.Condition_DEGRADED, 7
			s.Conditions = []*metapb.Condition{{Code: "chunk-server-down"}, {Code: "disk-smart"}}
			s.Servers[0].State, s.Servers[1].Activity = metapb.Server_INACTIVE, &metapb.Activity{Io: &metapb.IO{LatencyUs: 4000}}
		})
		s := c.get(&metapb.GetHistoryRequest{StepSeconds: 3600}).Samples[0]
		if s.Health != metapb.Condition_DEGRADED || s.DegradedChunks != 7 || s.ServersUp != 1 || s.Servers != 2 || s.SlowestServer != 1026 ||
			!slices.Equal(s.Conditions, []string{"chunk-server-down", "disk-smart"}) {
			t.Errorf("state: %v", s)
		}
		near := func(got, want float64) bool { return got > want*0.98 && got < want*1.02 }
		if io := s.Io; !near(float64(io.Writes), 150) || !near(float64(io.WriteBytes), 5000) || !near(float64(io.LatencyUs), 3000) || io.LatencyMaxUs != 90000 {
			t.Errorf("load: %v", io)
		}
	})
}

func TestTheForecastCountsOnlyWhatUsersTake(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		use := func(minutes int) {
			for range minutes {
				c.during(time.Minute, func(s *metapb.StatusReply) { s.Allocatable.Available -= gib })
			}
		}
		if use(30); c.get(&metapb.GetHistoryRequest{}).Forecast != nil {
			t.Error("a forecast from half an hour")
		}
		c.during(time.Minute, func(s *metapb.StatusReply) {
			s.Allocatable.Available += 1000 * gib
			s.Allocatable.Capacity += 1000 * gib
		})
		c.during(time.Minute, func(s *metapb.StatusReply) { s.Degraded = 100 })
		c.during(time.Minute, func(s *metapb.StatusReply) { s.Allocatable.Available -= 440 * gib })
		c.during(time.Minute, func(s *metapb.StatusReply) { s.Degraded = 0 })
		use(90)
		f := c.get(&metapb.GetHistoryRequest{}).Forecast
		if left := time.Until(time.Unix(f.GetFullUnix(), 0)); left < 23*time.Hour || left > 25*time.Hour {
			t.Errorf("1440 GiB are left, at 1 GiB a minute, and full in %v: %v", left, f)
		}
		c.during(time.Minute, func(s *metapb.StatusReply) { s.Allocatable.Available += 500 * gib })
		if f := c.get(&metapb.GetHistoryRequest{}).Forecast; f.BytesPerDay >= 0 || f.FullUnix != 0 {
			t.Errorf("after a large volume was removed: %v", f)
		}
	})
}

func TestANewLeaderKeepsTheWarning(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		for range 70 {
			c.during(time.Minute, func(s *metapb.StatusReply) { s.Allocatable.Available -= 4 * gib })
		}
		c.lead()
		var found []string
		err := c.View(func(v *fsm.View) error {
			c.recorder.Conditions(v, func(h health.Condition) { found = append(found, h.What) })
			return nil
		})
		if want := "at the current rate of growth, the cluster will be full in about 3 hours"; err != nil || !slices.Equal(found, []string{want}) {
			t.Errorf("%q, %v", found, err)
		}
	})
}

func TestOddStepsAreRefused(t *testing.T) {
	for _, seconds := range []uint32{1, 90, 86460} {
		if _, err := New(nil, nil).Get(&metapb.GetHistoryRequest{StepSeconds: seconds}); !errors.Is(err, ErrStep) {
			t.Errorf("%d s: %v", seconds, err)
		}
	}
}

// Every later version has to read the samples in the log and in the state.
func TestTheFormatOfSamplesIsPinned(t *testing.T) {
	const pinned = "a20b430809123f08011002180322016328053006380740084d0000803f5217080110021d0000404025000080402d0000a04030063807580b600c680d700e780f800110880111"
	sample, _ := proto.Marshal(&metapb.Sample{StartUnix: 1, Readings: 2, Health: 3, Conditions: []string{"c"},
		DegradedChunks: 5, ServersUp: 6, SlowestServer: 7, SlowestUs: 8,
		BusiestDisk: 1, Io: &metapb.IO{ReadBytes: 1, WriteBytes: 2, Reads: 3, Writes: 4, Flushes: 5, LatencyUs: 6, LatencyMaxUs: 7}, RecoveryBytes: 11,
		Servers: 12, Clients: 13, SpaceTotal: 14, SpaceFree: 15, Allocatable: 16, AllocatableTotal: 17})
	entry, _ := proto.Marshal(&fsmpb.Command{Command: &fsmpb.Command_RecordSample{RecordSample: &fsmpb.RecordSample{Slot: 9, Sample: sample}}})
	if got := hex.EncodeToString(entry); got != pinned {
		t.Errorf("the format has changed: %s", got)
	}
}
