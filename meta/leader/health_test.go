package leader_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/health"
)

// wellbeing returns the status that stat shows.
func wellbeing(t *testing.T, c *metatest.Cluster) *metapb.StatusReply {
	t.Helper()
	s, err := c.Leader().Status(context.Background(), &metapb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range s.Conditions {
		if code, _ := catalog.Lookup(c.Code); !slices.Contains(code.Row().Severities, catalog.Severity(health.Word(c.Severity))) {
			t.Errorf("the catalog has no row for %v", c)
		}
	}
	return s
}

// unlimitedWaits are the conditions that can last until an administrator acts.
var unlimitedWaits = []string{"chunks-blocked", "chunks-offline", "no-room"}

// wantCondition looks for a condition, as the cluster's gravest and, if it is a volume's, with the
// volume.
func wantCondition(t *testing.T, c *metatest.Cluster, severity health.Severity, code, object string, words ...string) {
	t.Helper()
	s := wellbeing(t, c)
	i := slices.IndexFunc(s.Conditions, func(c *metapb.Condition) bool { return c.Code == code })
	if i < 0 || s.Health != severity || s.Conditions[i].Severity != severity || !slices.Contains(s.Conditions[i].Objects, object) {
		t.Fatalf("%v, %v: want %s of %s, %v", s.Health, s.Conditions, code, object, severity)
	}
	for _, w := range words {
		if !strings.Contains(s.Conditions[i].What, w) {
			t.Errorf("%q says nothing of %q", s.Conditions[i].What, w)
		}
	}
	if advice := s.Conditions[i].Advice; slices.Contains(unlimitedWaits, code) && !strings.Contains(advice, `"pstorage `) {
		t.Errorf("the advice for %s names no command: %q", code, advice)
	}
	if s.Conditions[i].Kind != health.Volume {
		return
	}
	time.Sleep(time.Second) // as old as what is said of volumes may be
	f, err := c.Leader().Lookup(context.Background(), &metapb.LookupRequest{Path: "/" + object})
	if err != nil || !slices.ContainsFunc(f.Conditions, func(c *metapb.Condition) bool { return c.Code == code }) {
		t.Errorf("of the volume itself: %v, %v", f.GetConditions(), err)
	}
}

// leave closes a volume in order.
func leave(t *testing.T, c *metatest.Cluster, v *metatest.Volume) {
	t.Helper()
	if _, err := c.Leader().CloseFile(context.Background(), &metapb.CloseFileRequest{Client: v.ID, File: v.File, Epoch: v.Epoch, Clean: true}); err != nil {
		t.Fatal(err)
	}
}

func wantHealthy(t *testing.T, c *metatest.Cluster) {
	t.Helper()
	if s := wellbeing(t, c); s.Health != health.Healthy || len(s.Conditions) > 0 {
		t.Errorf("%v, %v", s.Health, s.Conditions)
	}
}

// Writes to a volume would wait for ever if there are too few failure domains for its replicas,
// although nothing has failed.
func TestAClusterWithoutPlacesForCopiesIsNotHealthy(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		for range 3 {
			c.Add("one")
		}
		time.Sleep(time.Second)
		wantCondition(t, c, health.Blocked, "placement", "f", "minimum is 2 replicas", "only 1 host is")
		set := func(domain string) {
			t.Helper()
			if _, err := c.Leader().SetAttributes(context.Background(),
				&metapb.SetAttributesRequest{Path: "/f", Attributes: &metapb.Attributes{FailureDomain: domain}}); err != nil {
				t.Fatal(err)
			}
		}
		set("rack")
		wantCondition(t, c, health.Blocked, "placement", "f", "minimum is 2 replicas", "only 1 rack is")
		set("disk")
		wantHealthy(t, c)
		set("host")
		c.Add("another")
		time.Sleep(time.Second)
		if s := wellbeing(t, c); s.Health != health.Degraded || s.Conditions[0].Summary != "Only 2 hosts are available, so new data gets 2 of 3 replicas." {
			t.Errorf("with the default attributes: %v, %v", s.Health, s.Conditions)
		}
		if _, err := c.Leader().SetAttributes(context.Background(),
			&metapb.SetAttributesRequest{Path: "/f", Attributes: &metapb.Attributes{ReplicasNorm: 4, ReplicasMin: 2}}); err != nil {
			t.Fatal(err)
		}
		wantCondition(t, c, health.Degraded, "placement", "f", "2 of 4 replicas")
	})
}

// Until the chunk servers have attached to a new leader, the state of their chunks is unknown, and
// none counts as lost.
func TestHealthIsUnknownAfterAChangeOfTheLeader(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Allocate(4)
		leave(t, c, v)
		time.Sleep(time.Second)
		wantHealthy(t, c)
		for _, server := range s {
			server.Stop()
		}
		c.Lead()
		now := wellbeing(t, c)
		if now.Health != health.Unknown || now.Lost+now.Unwritable+now.Degraded != 0 {
			t.Errorf("%v, and %d chunks are lost, %d unwritable, %d degraded", now.Health, now.Lost, now.Unwritable, now.Degraded)
		}
		time.Sleep(6 * time.Second)
		wantCondition(t, c, health.Failure, "chunks-offline", "f", fmt.Sprint(s[0].ID), fmt.Sprint(s[2].ID))
		for _, server := range s {
			server.Start()
		}
		time.Sleep(2 * time.Second)
		wantHealthy(t, c)
	})
}

func TestTheAgeOfAConditionOutlastsTheLeader(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Allocate(4)
		leave(t, c, v)
		since := func() int64 {
			for _, found := range wellbeing(t, c).Conditions {
				if found.Code == "chunks-degraded" {
					return found.SinceUnix
				}
			}
			return 0
		}
		s[1].Stop()
		time.Sleep(time.Minute)
		before := since()
		c.Lead()
		if time.Sleep(30 * time.Second); before == 0 || since() != before {
			t.Errorf("the condition began at %d, and for the next leader at %d", before, since())
		}

		s[1].Start()
		time.Sleep(time.Minute)
		wantHealthy(t, c)
		again := time.Now().Unix()
		s[1].Stop()
		if time.Sleep(10 * time.Second); since() < again {
			t.Errorf("a condition that returned at %d began at %d", again, since())
		}
	})
}

func TestANewLeaderPromisesNoRebuildBeforeItKnowsTheServers(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		s[1].Stop()
		time.Sleep(10 * time.Second)
		v := c.Client('a', 1).Open("/f")
		v.Reconcile()
		v.Allocate(4)
		c.Lead()
		for range 20 {
			time.Sleep(time.Second / 2)
			if text := wellbeing(t, c).String(); strings.Contains(text, "being rebuilt") {
				t.Fatal(text)
			}
		}
		wantCondition(t, c, health.Degraded, "chunks-degraded", "f")
	})
}

func TestWhatChunksWaitForIsNamed(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Allocate(4)
		v.Reconcile()
		away := time.Now().Unix()
		s[1].Stop()
		time.Sleep(7 * time.Second)
		wantCondition(t, c, health.Degraded, "chunks-degraded", "f", fmt.Sprint(s[1].ID))
		wantCondition(t, c, health.Degraded, "chunk-server-down", fmt.Sprint(s[1].ID))
		if i := slices.IndexFunc(wellbeing(t, c).Conditions, func(c *metapb.Condition) bool { return c.Code == "chunk-server-down" && c.SinceUnix == away }); i < 0 {
			t.Errorf("it is not told since when: %v", wellbeing(t, c).Conditions)
		}
		if _, err := v.Drop(s[1].ID); err != nil { // it is on record only as a former member now
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		wantCondition(t, c, health.Degraded, "chunks-degraded", "f", fmt.Sprint(s[1].ID))
		s[2].Stop()
		time.Sleep(7 * time.Second)
		wantCondition(t, c, health.Blocked, "chunks-blocked", "f", fmt.Sprint(s[1].ID), fmt.Sprint(s[2].ID))
		s[1].Start()
		s[2].Start()
		leave(t, c, v)
		c.Within(time.Minute, "all is well again", func() bool { return wellbeing(t, c).Health == health.Healthy })
	})
}

func TestWhatAVolumesHolderWaitsForIsTold(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Reconcile()
		say := func(h *metapb.Held) {
			t.Helper()
			h.File, h.Epoch = v.File, v.Epoch
			if _, err := c.Leader().Renew(context.Background(), &metapb.RenewRequest{Client: v.ID, Held: []*metapb.Held{h}}); err != nil {
				t.Fatal(err)
			}
		}
		wantHealthy(t, c)
		say(&metapb.Held{StalledMs: 7000, Awaited: []uint32{s[1].ID}})
		began := time.Now().Add(-7 * time.Second).Unix()
		wantCondition(t, c, health.Blocked, "requests-wait", "f", fmt.Sprint(s[1].ID))
		if got := wellbeing(t, c).Conditions[0].SinceUnix; got != began {
			t.Errorf("since %d, want %d", got, began)
		}
		say(&metapb.Held{Waiting: 3})
		wantCondition(t, c, health.Blocked, "no-room", "f", "free space")
		say(&metapb.Held{})
		wantHealthy(t, c)
		time.Sleep(7 * time.Second) // its front end has died
		wantCondition(t, c, health.Degraded, "front-end-gone", "f")
		leave(t, c, v)
		wantHealthy(t, c)
	})
}

// Health tells a chunk server that replays its write journal, and so is not up yet, from one that
// is gone.
func TestAServerThatReplaysItsJournalIsShown(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		s[1].Stop()
		time.Sleep(6 * time.Second)
		say := func(cluster []byte) error {
			_, err := c.Leader().Starting(context.Background(), &metapb.StartingRequest{Id: s[1].ID, ClusterId: cluster, Replay: &metapb.Replay{Done: 1, Total: 2}})
			return err
		}
		if say([]byte("another")) == nil {
			t.Error("a server of another cluster was taken for one of this")
		}
		wantCondition(t, c, health.Degraded, "chunk-server-down", fmt.Sprint(s[1].ID))
		now := wellbeing(t, c)
		if err := say(now.ClusterId); err != nil {
			t.Fatal(err)
		}
		wantCondition(t, c, health.Degraded, "chunk-server-replaying", fmt.Sprint(s[1].ID))
		for _, server := range wellbeing(t, c).Servers {
			if is := server.Replay.GetTotal() == 2; is != (server.Id == s[1].ID) {
				t.Errorf("%v", server)
			}
		}
		time.Sleep(6 * time.Second) // it is not heard of any more
		wantCondition(t, c, health.Degraded, "chunk-server-down", fmt.Sprint(s[1].ID))
		if err := say(now.ClusterId); err != nil {
			t.Fatal(err)
		}
		s[1].Start()
		time.Sleep(time.Second)
		wantHealthy(t, c)
	})
}

// After a power loss, the replicas on the servers that are back wait for the one that is not.
func TestUnverifiedReplicasAreNotReportedAsDown(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Allocate(4)
		for _, server := range s {
			server.Crash(sessions.CauseProcessDied, metatest.Keys(v.File, 2)...)
		}
		c.Lead()
		s[1].Start()
		s[2].Start()
		time.Sleep(7 * time.Second)
		wantCondition(t, c, health.Failure, "chunks-offline", "f", "The available replicas", fmt.Sprintf("on chunk server %d", s[0].ID))
	})
}
