package leader_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/monitoring/events"
)

// watched is a cluster of four hosts with two chunk servers each, and a volume with data.
type watched struct {
	*metatest.Cluster
	t       *testing.T
	servers []*metatest.Server
	after   uint64 // the last event that was looked at
}

// phase keeps the leader's checks, the servers' reports and the test's steps apart. Each comes at
// whole seconds, and at one instant of virtual time their order is arbitrary.
const phase = 130 * time.Millisecond

func watch(t *testing.T, test func(*watched)) {
	synctest.Test(t, func(t *testing.T) {
		w := &watched{Cluster: metatest.New(t), t: t}
		defer w.Close()
		w.Lead()
		time.Sleep(phase)
		for i := range 8 {
			s := w.Add(fmt.Sprint("host", i/2))
			s.Stop()
			s.Set(&metapb.Generation{Token: 7, Started: 1, Place: 1, Known: []uint64{7}, Host: s.Host})
			s.Start()
			w.servers = append(w.servers, s)
		}
		time.Sleep(2 * time.Second)
		w.Create("/f", 3, 2)
		v := w.Client('a', 1).Open("/f")
		v.Reconcile()
		v.Allocate(16)
		leave(t, w.Cluster, v)
		time.Sleep(20*time.Second + phase)
		w.news(events.Info)
		test(w)
	})
}

// news returns the events since the last call, as "code: message".
func (w *watched) news(least events.Severity) (out []string) {
	w.t.Helper()
	r, err := w.Leader().ListEvents(context.Background(), &metapb.ListEventsRequest{After: w.after, Least: least})
	if err != nil {
		w.t.Fatal(err)
	}
	for _, e := range r.Events {
		out = append(out, e.Code+": "+e.Message)
	}
	w.after = r.Last
	return out
}

// says checks that within ten seconds exactly one new event begins with each of the texts.
func (w *watched) says(texts ...string) (all []string) {
	w.t.Helper()
	time.Sleep(10 * time.Second)
	all = w.news(events.Info)
	for _, text := range texts {
		if n := len(slices.DeleteFunc(slices.Clone(all), func(e string) bool { return !strings.HasPrefix(e, text) })); n != 1 {
			w.t.Errorf("%d events say %q: %q", n, text, all)
		}
	}
	return all
}

// first checks what stat says first; empty: nothing.
func (w *watched) first(code string) {
	w.t.Helper()
	if all := append(wellbeing(w.t, w.Cluster).Conditions, nil); all[0].GetCode() != code {
		w.t.Errorf("stat says %v, want %q first", all, code)
	}
}

func daemonOf(s *metatest.Server) *metapb.Daemon {
	return &metapb.Daemon{Kind: daemons.ChunkServer, Host: s.Host, Number: uint64(s.ID)}
}

// stop stops servers as an administrator does.
func (w *watched) stop(servers ...*metatest.Server) {
	for _, s := range servers {
		w.Leader().Stopped(daemonOf(s))
		s.Stop()
	}
}

func (w *watched) start(servers ...*metatest.Server) {
	for _, s := range servers {
		w.Leader().Started(daemonOf(s))
	}
	time.Sleep(3300 * time.Millisecond) // they open their stores, and attach between two looks of the leader
	for _, s := range servers {
		s.Start()
	}
}

func (w *watched) handOver() {
	w.Leader().FlushEvents(context.Background())
	w.Lead()
}

func TestADeadHostIsOneEvent(t *testing.T) {
	for _, leaderDies := range []bool{false, true} {
		watch(t, func(w *watched) {
			for _, s := range w.servers[2:4] {
				s.Hang()
			}
			if leaderDies {
				w.Lead()
			}
			all := w.says("host-down: Host host1 is down (chunk servers 1027, 1028)",
				"cluster-health: The cluster is degraded, with 6 active, 2 inactive")
			if strings.Contains(strings.Join(all, "\n"), "chunk-server-down") {
				t.Errorf("its servers are events, too: %q", all)
			}
			w.first("host-down")
			time.Sleep(10 * time.Second)
			w.start(w.servers[2:4]...)
			w.says("host-down: Host host1 is up again", "cluster-health: The cluster is healthy; active chunk servers: 8")
			w.first("")
		})
	}
}

func TestOneDeadServerIsNotItsHost(t *testing.T) {
	watch(t, func(w *watched) {
		w.servers[2].Stop()
		w.says("chunk-server-down: Chunk server 1027 on host host1 is down")
		w.first("chunk-server-down")
		time.Sleep(6 * time.Minute)
		w.says("chunk-server-offline: ", "replication-started: ", "replication-completed: ")
	})
}

func TestAnHourOfMaintenanceRaisesNoAlarm(t *testing.T) {
	metatest.Long(t)
	watch(t, func(w *watched) {
		began := time.Now()
		for _, s := range w.servers { // an upgrade
			w.stop(s)
			time.Sleep(20 * time.Second)
			w.start(s)
			time.Sleep(time.Minute)
		}
		for host := range slices.Chunk(w.servers, 2) { // a new kernel, also for the host that leads
			w.stop(host...)
			w.handOver()
			time.Sleep(4 * time.Minute)
			w.first("host-down")
			w.start(host...)
			time.Sleep(5 * time.Minute)
		}
		w.Add("host4") // a disk is replaced
		time.Sleep(time.Minute)
		if _, err := w.Leader().RemoveServers(t.Context(), &metapb.RemoveServersRequest{Ids: []uint32{w.servers[0].ID},
			Action: metapb.RemoveServersRequest_RELEASE}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		if _, err := w.Leader().SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/f",
			Attributes: &metapb.Attributes{ReplicasNorm: 4, ReplicasMin: 2}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour - time.Since(began))
		w.first("")
		before := w.after
		if alarms := w.news(events.Warning); len(alarms) > 0 || w.after < before+30 {
			t.Errorf("%d events, and these alarms: %q", w.after-before, alarms)
		}
	})
}

func TestMaintenanceHidesNoFailure(t *testing.T) {
	watch(t, func(w *watched) {
		alarm := func(text string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			if all := w.news(events.Warning); !strings.Contains(strings.Join(all, "\n"), text) {
				t.Errorf("no alarm says %q: %q", text, all)
			}
		}
		w.stop(w.servers[0])
		time.Sleep(time.Minute)
		w.servers[7].Stop()
		alarm("Chunk server 1032 on host host3 is down")
		w.start(w.servers[7])
		time.Sleep(4 * time.Minute)
		alarm("chunk-server-offline: Chunk server 1025")

		w.stop(w.servers[3])
		w.start(w.servers[3])
		time.Sleep(time.Minute)
		w.handOver()
		time.Sleep(time.Minute)
		w.servers[3].Stop()
		alarm("Chunk server 1028 on host host1 is down")
	})
}

func TestACrashRightAfterARestartIsNoPlannedStop(t *testing.T) {
	watch(t, func(w *watched) {
		w.stop(w.servers[0])
		w.start(w.servers[0])
		time.Sleep(5 * time.Second)
		w.servers[0].Stop()
		w.says("chunk-server-down: Chunk server 1025 on host host0 is down")
	})
}

func TestAFullDiskAndAFillingClusterAreEvents(t *testing.T) {
	watch(t, func(w *watched) {
		w.servers[1].SetFree(0)
		w.says("chunk-server-full: Chunk server 1026 is full")
		w.first("chunk-server-full")
		for _, s := range w.servers {
			s.SetFree(3 << 37)
		}
		w.says("chunk-server-full: Chunk server 1026 has free space again", "cluster-filled: The cluster is 81% full")
		w.first("")
		w.handOver()
		if all := w.says(); len(all) > 0 {
			t.Errorf("the next leader says %q", all)
		}
	})
}

func TestAQuotaIsShownWhileItIsInTheWay(t *testing.T) {
	watch(t, func(w *watched) {
		limit := func(bytes uint64) {
			t.Helper()
			if _, err := w.Leader().SetQuota(t.Context(), &metapb.SetQuotaRequest{Path: "/", Limit: bytes}); err != nil {
				t.Fatal(err)
			}
		}
		limit(1 << 30)
		w.says("quota-reached: Directory / has reached the quota")
		limit(3 << 30)
		w.says("quota-reached: Directory / is no longer limited")
		if _, err := w.Leader().Resize(t.Context(), &metapb.ResizeRequest{Path: "/f", Size: 4 << 30}); err == nil {
			t.Fatal("the quota does not hold")
		}
		w.says("quota-reached: Directory /: the quota recently prevented")
		w.first("quota-reached")
		limit(4 << 30)
		w.first("")
	})
}

func TestHardErrorsAndFailedAllocationsAreEvents(t *testing.T) {
	watch(t, func(w *watched) {
		f := w.Create("/g", 5, 5)
		if _, err := w.Client('a', 1).Open("/g").TryAllocate(1); err == nil {
			t.Fatal("five replicas fit on four hosts")
		}
		w.servers[0].Report(&metapb.BadReplicas{File: f.Id, Indices: []uint32{0}, What: "input/output error"})
		w.says("allocation-failed: Volume g: cannot allocate 5 replicas in separate failure domains (host)",
			"chunk-server-error: Chunk server 1025 reports a hard error on /g: input/output error")
	})
}
