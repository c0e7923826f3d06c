package leader_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/review"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/monitoring/health"
)

func recoverMetadata(c *metatest.Cluster) {
	c.Recovered.Store(true)
	l := c.Lead()
	c.Within(time.Minute, "verified", func() bool { return !l.Verifying() })
}

func acceptRecovery(t *testing.T, c *metatest.Cluster) error {
	service := review.Service{Leader: c.Leader(), Status: func(err error) error { return err }}
	plan, err := service.GetReview(t.Context(), &metapb.GetReviewRequest{})
	if err == nil {
		_, err = service.AcceptReview(t.Context(), &metapb.AcceptReviewRequest{Id: plan.Id})
	}
	return err
}

func TestAVolumeIsDoubtfulEverywhereUntilTheRecoveryIsAccepted(t *testing.T) {
	playAllocated(t, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server, _ uint64) {
		recoverMetadata(c)
		c.Create("/later", 1, 1)
		l := c.Lead()
		time.Sleep(10 * time.Second)
		wantCondition(t, c, health.Warning, "volume-doubtful", "f", "doubtful")
		list, err := l.List(t.Context(), &metapb.ListRequest{Path: "/", Brief: true})
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range list.Files {
			if doubtful := len(f.Conditions) == 2 && f.Conditions[1].Code == "volume-doubtful"; doubtful != (f.Path == "/f") {
				t.Errorf("%s is listed with %v", f.Path, f.Conditions)
			}
		}
		registry, page := prometheus.NewRegistry(), httptest.NewRecorder()
		registry.MustRegister(l)
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(page, httptest.NewRequest("GET", "/", nil))
		if want := `pstorage_mds_volume_doubtful{volume="/f"} 1`; !strings.Contains(page.Body.String(), want) {
			t.Errorf("the metrics lack %s", want)
		}
		if l.Settings().Rebalance {
			t.Error("replicas are rebalanced, although no space is freed")
		}
		service := review.Service{Leader: l, Status: leader.Status}
		plan, err := service.GetReview(t.Context(), &metapb.GetReviewRequest{})
		if err != nil || len(plan.Volumes) != 1 {
			t.Fatalf("the plan is %v: %v", plan, err)
		}
		if _, err := service.AcceptReview(t.Context(), &metapb.AcceptReviewRequest{Id: plan.Id}); err != nil {
			t.Fatal(err)
		}
		wantHealthy(t, c)
	})
}

func TestAnUnknownChunkServerIsReportedAndPreventsTheAcceptance(t *testing.T) {
	playAllocated(t, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server, _ uint64) {
		recoverMetadata(c)
		late := c.AddUnknown(1100, "late")
		time.Sleep(10 * time.Second)
		wantCondition(t, c, health.Degraded, "chunk-server-unknown", "1100")
		if refusal := late.Refused(); !strings.Contains(refusal, "keep the directory") {
			t.Errorf("the server is told: %s", refusal)
		}
		if err := acceptRecovery(t, c); !errors.Is(err, review.ErrUnknownServer) {
			t.Errorf("the acceptance ends with %v", err)
		}
		late.Stop()
		c.Within(time.Minute, "accepted without the server", func() bool { return acceptRecovery(t, c) == nil })
		late.Start()
		time.Sleep(2 * time.Second)
		wantCondition(t, c, health.Degraded, "chunk-server-unknown", "1100")
	})
}

func TestAFullClusterAdvisesToAcceptTheRecovery(t *testing.T) {
	playAllocated(t, func(t *testing.T, c *metatest.Cluster, servers []*metatest.Server, _ uint64) {
		recoverMetadata(c)
		for _, s := range servers {
			s.SetFree(metatest.ReplicaBytes)
		}
		c.Within(time.Minute, "the advice names accept-recovery", func() bool {
			return slices.ContainsFunc(wellbeing(t, c).Conditions, func(c *metapb.Condition) bool {
				return c.Code == "room-scarce" && strings.Contains(c.Advice, "accept-recovery")
			})
		})
		for _, s := range servers {
			s.SetFree(0)
		}
		c.Within(time.Minute, "the servers are full", func() bool {
			return slices.ContainsFunc(wellbeing(t, c).Conditions, func(c *metapb.Condition) bool { return c.Code == "chunk-server-full" })
		})
		for _, c := range wellbeing(t, c).Conditions {
			if strings.Contains(c.Advice, "delete volumes") {
				t.Errorf("%s advises: %s", c.Code, c.Advice)
			}
		}
		space, err := c.Leader().Space(t.Context(), &metapb.SpaceRequest{Placement: &metapb.PlacementQuery{Path: "/new"}})
		if obstacle := space.GetPlacement().GetObstacle(); !strings.Contains(obstacle, "accept-recovery") {
			t.Errorf("the obstacle is %q: %v", obstacle, err)
		}
	})
}

func TestScheduledSnapshotsExpireOnlyAfterTheAcceptance(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Reconcile()
		for layer := range uint32(2) {
			s := &fsmpb.Snapshot{Id: bytes.Repeat([]byte{byte(layer + 1)}, fsm.SnapshotIDSize), Layer: fsm.FirstLayer + layer, Scheduled: 1,
				Created: time.Now().Unix()}
			c.Do(&fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{
				Files: []*fsmpb.TakeSnapshot{{File: v.File, Epoch: v.Epoch, Client: v.ID.Id, Snapshot: s}}}}})
		}
		leave(t, c, v)
		recoverMetadata(c)
		schedule(t, c, "/f", 1, 0)
		expired := func() bool { return shots(t, c, "/f") < 2 }
		c.Never(time.Minute, "a snapshot expires", expired)
		if err := acceptRecovery(t, c); err != nil {
			t.Fatal(err)
		}
		c.Within(time.Minute, "a snapshot expires", expired)
	})
}

func TestMirrorJobsAreDueOnlyAfterTheAcceptance(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		id, hash, address := bytes.Repeat([]byte{1}, mirrorpb.IDSize), make([]byte, 32), []string{"h:2560"}
		recoverMetadata(c)
		for _, step := range []*mirrorpb.PeerChange{
			{Step: &mirrorpb.PeerChange_Add_{Add: &mirrorpb.PeerChange_Add{Lifetime: 60,
				Peer: &mirrorpb.Peer{Name: "west", Id: id, Listen: address, Directory: "/", SecretHash: hash}}}},
			{Step: &mirrorpb.PeerChange_Accept_{Accept: &mirrorpb.PeerChange_Accept{Id: id, SecretHash: hash, PublicKey: hash, Addresses: address}}},
		} {
			c.Do(&fsmpb.Command{Command: &fsmpb.Command_ChangePeer{ChangePeer: step}})
		}
		create := &mirrorpb.Change_Create{Name: "m", Peer: "west", Paths: []string{"/f"}, Settings: &mirrorpb.Settings{Interval: 60}}
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_ChangeMirror{ChangeMirror: &mirrorpb.Change{Mirror: id, Step: &mirrorpb.Change_Create_{Create: create}}}})
		due := func() bool { return len(c.Leader().Jobs().List().Jobs) > 0 }
		c.Never(30*time.Second, "the mirror is due", due)
		if err := acceptRecovery(t, c); err != nil {
			t.Fatal(err)
		}
		c.Within(30*time.Second, "the mirror is due", due)
	})
}

func TestAnIncompleteCountOfDoubtfulVolumesIsMarked(t *testing.T) {
	playAllocated(t, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server, _ uint64) {
		for i := range 1000 {
			c.Create(fmt.Sprint("/v", i), 1, 1)
		}
		recoverMetadata(c)
		time.Sleep(10 * time.Second)
		wantCondition(t, c, health.Warning, "volume-doubtful", "f", "at least 1000")
	})
}
