package leader_test

import (
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/packpb"
	"pstorage/meta/scrubpb"
)

// playAllocated starts with one chunk of /f on three servers, and a fresh survey that is healthy.
func playAllocated(t *testing.T, script func(t *testing.T, c *metatest.Cluster, s []*metatest.Server, file uint64)) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Allocate(1)
		leave(t, c, v)
		time.Sleep(1500 * time.Millisecond)
		wantHealthy(t, c)
		script(t, c, s, v.File)
	})
}

// These chunk servers describe no block tables, like those of version 0.4.
func TestALossThatCannotBeCountedStaysReported(t *testing.T) {
	playAllocated(t, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server, file uint64) {
		registry := prometheus.NewRegistry()
		registry.MustRegister(c.Leader())
		wantMetric := func(acknowledged string) {
			page := httptest.NewRecorder()
			promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(page, httptest.NewRequest("GET", "/", nil))
			if want := `pstorage_mds_volume_lost_blocks{acknowledged="` + acknowledged + `",volume="/f"} 7`; !strings.Contains(page.Body.String(), want) {
				t.Errorf("the metrics lack %s:\n%s", want, page.Body)
			}
		}
		change := &fsmpb.Change{Version: c.Chunk(file, 0).Version, LostBlocks: 7}
		if _, err := c.Leader().Alter(t.Context(), []*fsmpb.FileChanges{{File: file, Changes: []*fsmpb.Change{change}}}); err != nil {
			t.Fatal(err)
		}
		wantMetric("false")
		time.Sleep(time.Minute)
		wantCondition(t, c, health.Failure, "blocks-lost", "f", "lost data")
		if _, err := c.Leader().Scrubs().AcknowledgeLoss(t.Context(), &scrubpb.Selection{Path: "/f"}); err != nil {
			t.Fatal(err)
		}
		wantHealthy(t, c)
		wantMetric("true")
	})
}

func TestAChunkOfWhichOnlyShardsAreLeftKeepsItsVolumeClosed(t *testing.T) {
	playAllocated(t, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server, file uint64) {
		v := c.Client('a', 1).Open("/f")
		v.Reconcile()
		s := &fsmpb.Snapshot{Id: []byte("0123456789abcdef"), Name: "s", Layer: fsm.FirstLayer}
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{
			Files: []*fsmpb.TakeSnapshot{{File: file, Epoch: v.Epoch, Client: v.ID.Id, Snapshot: s}}}}})
		leave(t, c, v)
		open := func() []error {
			_, volume := c.Client('b', 1).TryOpen("/f")
			_, snapshot := c.Leader().OpenSnapshot(t.Context(), &metapb.OpenSnapshotRequest{Path: "/f", Name: "s"})
			return []error{volume, snapshot}
		}
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_Pack{Pack: &packpb.Change{Change: &packpb.Change_Keep{Keep: 1}, KeptFor: file}}})
		time.Sleep(time.Minute)
		wantCondition(t, c, health.Failure, "chunks-unrecorded", "f", "zeros")
		for _, err := range open() {
			if err == nil || !strings.Contains(err.Error(), "acknowledge-loss") {
				t.Errorf("open before the acknowledgment: %v", err)
			}
		}
		if _, err := c.Leader().Scrubs().AcknowledgeLoss(t.Context(), &scrubpb.Selection{Path: "/f"}); err != nil {
			t.Fatal(err)
		}
		wantHealthy(t, c)
		if err := errors.Join(open()...); err != nil {
			t.Error(err)
		}
	})
}

func TestANewLeaderDoesNotCountReplicasOfDroppedServers(t *testing.T) {
	playAllocated(t, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server, _ uint64) {
		for _, server := range s {
			server.Stop()
			c.Do(&fsmpb.Command{Command: &fsmpb.Command_DropServer{DropServer: &fsmpb.DropServer{Id: server.ID, Force: true}}})
		}
		c.Lead()
		wantCondition(t, c, health.Failure, "chunks-offline", "f")
	})
}

func TestCorruptReplicasOutdateTheLastSurvey(t *testing.T) {
	playAllocated(t, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server, file uint64) {
		for _, server := range s {
			server.Hook(func(*metapb.Command) error { return metatest.BadLeft(1) })
			server.Report(&metapb.BadReplicas{File: file, Indices: []uint32{0}, Corrupt: true})
		}
		time.Sleep(10 * time.Millisecond)
		wantCondition(t, c, health.Failure, "chunks-offline", "f")
	})
}
