package hosts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/health"
)

// site is a cluster with one chunk server on each of the hosts h0, h1, ...
type site struct {
	*metatest.Cluster
	*Service
	Members // it has no metadata servers and no certificates
	t       *testing.T
	servers []*metatest.Server
}

func (*site) List() []*metapb.Mds { return nil }

func play(t *testing.T, hosts int, script func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{Cluster: metatest.New(t), t: t}
		defer s.Close()
		s.Service = New(s.Lead(), s, nil, s.Log)
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		go s.Run(ctx)
		s.Config("mds.wd.rebalance", "0")
		s.Config("mds.wd.offline_tout", "20s")
		for i := range hosts {
			s.servers = append(s.servers, s.Add(fmt.Sprint("h", i)))
		}
		time.Sleep(6 * time.Second)
		script(s)
	})
}

// volume creates a closed volume of one chunk, and returns the servers of its replicas.
func (s *site) volume(norm, least uint32) (file uint64, on []*metatest.Server) {
	s.Create("/v", norm, least)
	client := s.Client('a', 1)
	v := client.Open("/v")
	v.Reconcile()
	insync := v.Allocate(1)[0].Insync
	_, err := s.Leader().CloseFile(s.t.Context(), &metapb.CloseFileRequest{Client: client.ID, File: v.File, Epoch: v.Epoch, Clean: true})
	s.want(err, "")
	return v.File, slices.DeleteFunc(slices.Clone(s.servers), func(c *metatest.Server) bool { return !slices.Contains(insync, c.ID) })
}

// want checks that an error has a text, or with none that there is no error.
func (s *site) want(err error, text string) {
	s.t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		s.t.Fatalf("got %v, want %q", err, text)
	}
}

func (s *site) maintain(host string, on bool) error {
	_, err := s.SetMaintenance(s.t.Context(), &metapb.SetMaintenanceRequest{Host: host, On: on})
	return err
}

func (s *site) remove(in *metapb.RemoveHostRequest) error {
	_, err := s.RemoveHost(s.t.Context(), in)
	return err
}

func (s *site) exists(host string) bool {
	_, err := s.find(host)
	return status.Code(err) != codes.NotFound
}

func (s *site) codes() (all []string) {
	s.want(s.Leader().View(func(v *fsm.View) error {
		s.Conditions(v, func(c health.Condition) { all = append(all, c.Code.String()) })
		return nil
	}), "")
	return all
}

func (s *site) available(file uint64) (n int) {
	for _, id := range s.Chunk(file, 0).Insync {
		if s.Leader().Sessions().Get(id) != nil {
			n++
		}
	}
	return n
}

func TestMaintenancePostponesTheRebuildUntilAChunkIsAtItsLastReplica(t *testing.T) {
	play(t, 5, func(s *site) {
		file, on := s.volume(3, 2)
		s.want(s.maintain(on[0].Host, true), "")
		on[0].Stop()
		s.Never(time.Minute, "the replica is dropped", func() bool { return !slices.Contains(s.Chunk(file, 0).Insync, on[0].ID) })
		on[1].Stop()
		s.Within(time.Minute, "the chunk has a second replica", func() bool { return s.available(file) == 2 })
		s.Never(time.Minute, "the host in maintenance is replaced", func() bool { return s.available(file) == 3 })
		s.want(s.maintain(on[0].Host, false), "")
		s.Never(15*time.Second, "a host that is still booting is replaced", func() bool { return s.available(file) == 3 })
		s.Within(time.Minute, "the chunk is whole", func() bool { return s.available(file) == 3 })
	})
}

func TestOneOfTwoReplicasIsRebuiltDuringMaintenanceIfThereIsAPlace(t *testing.T) {
	play(t, 2, func(s *site) {
		file, on := s.volume(2, 1)
		s.want(s.maintain("h0", true), "")
		on[0].Stop()
		s.Never(time.Minute, "the current replica is dropped", func() bool { return len(s.Chunk(file, 0).Insync) < 2 })
		s.Add("spare")
		s.Within(time.Minute, "the chunk has a second replica", func() bool { return s.available(file) == 2 })
	})
}

func TestUnsafeMaintenanceIsRefused(t *testing.T) {
	play(t, 3, func(s *site) {
		s.volume(3, 2)
		s.servers[1].Stop()
		time.Sleep(6 * time.Second)
		s.want(s.maintain("h0", true), "volume v would have 1 available replica, and needs 2")
		s.want(s.maintain("h1", true), "")
		s.want(s.maintain("h1", true), "")
		s.want(s.maintain("h2", true), "host h1 is in maintenance")
		s.want(s.maintain("h9", true), "does not exist")
	})
}

func TestAHostInMaintenanceIsCheckedWheneverItIsDescribed(t *testing.T) {
	play(t, 3, func(s *site) {
		_, on := s.volume(3, 2)
		obstacles := func() string {
			reply, err := s.ListHosts(t.Context(), &metapb.ListHostsRequest{Host: on[0].Host})
			s.want(err, "")
			return strings.Join(reply.Hosts[0].Obstacles, "; ")
		}
		s.want(s.maintain(on[0].Host, true), "")
		if got := obstacles(); got != "" {
			t.Fatalf("in a healthy cluster: %s", got)
		}
		on[1].Stop()
		s.Within(10*time.Second, "the failure is an obstacle", func() bool { return strings.Contains(obstacles(), "volume v would have 1 available replica") })
		s.want(s.maintain(on[0].Host, true), obstacles())
		on[1].Start()
		s.Within(10*time.Second, "the obstacle ends", func() bool { return obstacles() == "" })

		on[1].Stop()
		s.Service = New(s.Lead(), s, nil, s.Log)
		if got := obstacles(); !strings.Contains(got, "not all servers have reported") {
			t.Errorf("a new leader says %q", got)
		}
	})
}

func TestAnAbsenceThatWasCheckedAgainstAnOlderListIsRefused(t *testing.T) {
	play(t, 2, func(s *site) {
		late, err := s.find("h1")
		s.want(err, "")
		s.want(s.maintain("h0", true), "")
		if err := s.record(s.t.Context(), late.inventory, late.host, late.newAbsence(0)); !errors.Is(err, fsm.ErrConflict) {
			s.t.Errorf("got %v", err)
		}
	})
}

func TestMaintenanceCoversNewDisksAndIsReportedWhenForgotten(t *testing.T) {
	play(t, 1, func(s *site) {
		s.Config("mds.wd.maintenance_tout", "2min")
		s.want(s.maintain("h0", true), "")
		disk := s.Add("h0")
		time.Sleep(time.Second)
		disk.Stop()
		time.Sleep(time.Minute)
		if state := s.Leader().Sessions().StateOf(disk.ID, time.Second); state != metapb.Server_INACTIVE || len(s.codes()) != 1 {
			s.t.Errorf("the new disk is %v, and the conditions are %v", state, s.codes())
		}
		time.Sleep(time.Minute)
		if got := s.codes(); !slices.Equal(got, []string{"host-maintenance", "host-maintenance-overdue"}) {
			s.t.Errorf("got %v", got)
		}
	})
}

func TestARemovalNeverLosesDataAndNeedsForceToLeaveChunksDegraded(t *testing.T) {
	play(t, 2, func(s *site) {
		s.volume(2, 1)
		s.want(s.remove(&metapb.RemoveHostRequest{Host: "h0", Force: true}), "needs 2 replicas")
		s.servers[0].Stop()
		s.servers[1].Stop()
		time.Sleep(6 * time.Second)
		s.want(s.remove(&metapb.RemoveHostRequest{Host: "h0", Force: true}), "rm-cs -f")
		s.servers[1].Start()
		time.Sleep(time.Second)
		s.want(s.remove(&metapb.RemoveHostRequest{Host: "h0"}), "use --force")
		s.want(s.remove(&metapb.RemoveHostRequest{Host: "h0", Force: true}), "")
		s.Within(time.Minute, "the host is removed", func() bool { return !s.exists("h0") })
	})
}

func TestARemovalAffectsOnlyWhatWasConfirmed(t *testing.T) {
	play(t, 4, func(s *site) {
		file, on := s.volume(3, 2)
		host := on[0].Host
		plan, err := s.RemoveHost(s.t.Context(), &metapb.RemoveHostRequest{Host: host, DryRun: true})
		s.want(err, "")
		on[0].Stop()
		time.Sleep(6 * time.Second)
		s.want(s.remove(&metapb.RemoveHostRequest{Host: host, Planned: plan.Host}), "has changed")
		s.want(s.remove(&metapb.RemoveHostRequest{Host: host}), "")
		successor := s.Add(host)
		s.Within(time.Minute, "the removal ends", func() bool { return len(s.absences()) == 0 })
		if h, err := s.find(host); err != nil || !slices.Equal(h.serverIDs(), []uint32{successor.ID}) || s.available(file) != 3 {
			s.t.Errorf("the successor is %+v (%v), and the chunk %+v", h, err, s.Chunk(file, 0))
		}
	})
}

func TestACanceledRemovalKeepsTheServers(t *testing.T) {
	play(t, 4, func(s *site) {
		_, on := s.volume(3, 2)
		for _, c := range s.servers {
			c.Hook(func(m *metapb.Command) error {
				if m.GetPrepare() != nil {
					return errors.New("no space left on device")
				}
				return nil
			})
		}
		s.want(s.remove(&metapb.RemoveHostRequest{Host: on[0].Host}), "")
		s.Within(time.Minute, "the server is drained", func() bool { return slices.ContainsFunc(s.Servers(), (*fsmpb.Server).GetReleasing) })
		s.want(s.maintain(on[0].Host, false), "is being removed")
		s.want(s.remove(&metapb.RemoveHostRequest{Host: on[0].Host, Cancel: true}), "")
		s.Never(5*time.Second, "a server leaves", func() bool {
			return slices.ContainsFunc(s.Servers(), func(c *fsmpb.Server) bool { return c.Releasing || c.Dropped })
		})
	})
}

func TestAReinstalledHostIsToldFromTheOneWhoseNameItHas(t *testing.T) {
	play(t, 1, func(s *site) {
		s.Do(&fsmpb.Command{Command: &fsmpb.Command_SetAuthority{SetAuthority: &fsmpb.SetAuthority{
			Authority: &fsmpb.Authority{Certificate: []byte("c"), Sealed: []byte("k")}}}})
		join := func(n byte) []byte {
			id := []byte{15: n}
			s.Do(&fsmpb.Command{Command: &fsmpb.Command_AdmitNode{AdmitNode: &fsmpb.AdmitNode{Now: int64(n),
				Node: &fsmpb.CertifiedNode{Id: id, Machine: "h0", Roles: "admin"}}}})
			return id
		}
		unused, old := join(1), join(2)
		s.Do(&fsmpb.Command{Command: &fsmpb.Command_BindServer{BindServer: &fsmpb.BindServer{Id: s.servers[0].ID, Node: old}}})
		reinstalled := join(3)
		s.want(s.remove(&metapb.RemoveHostRequest{Host: "h0"}), "2 hosts are named h0")
		h, err := s.find(certificateID(old))
		s.want(err, "")
		if len(h.servers) != 1 || !hasCertificate(h.certificates, unused) || hasCertificate(h.certificates, reinstalled) {
			s.t.Errorf("got %+v", h.host)
		}
	})
}

// members returns metadata servers 1, 2, ... that are available, joining, unavailable, standby, or
// standby and down.
func members(states string) (all []*metapb.Mds) {
	for i, letter := range states {
		state := map[rune]metapb.Mds_State{'a': metapb.Mds_AVAIL, 'j': metapb.Mds_JOINING, 'u': metapb.Mds_UNAVAIL,
			's': metapb.Mds_STANDBY, 'd': metapb.Mds_UNAVAIL}[letter]
		all = append(all, &metapb.Mds{Id: uint64(i + 1), State: state, Nonvoter: letter == 's' || letter == 'd'})
	}
	return all
}

func TestTheQuorumMustSurvive(t *testing.T) {
	for _, c := range []struct {
		states                 string
		absent                 uint64
		maintenance, removable bool // of server 1
	}{
		{"a", 0, false, false}, {"aj", 0, false, false}, {"ja", 0, true, true}, {"aa", 0, false, true}, {"aaa", 0, true, true},
		{"aau", 0, false, false}, {"uaa", 0, true, true}, {"aaa", 2, false, false}, {"aaaaa", 2, true, true},
		{"aaadd", 0, true, true}, {"aauss", 0, false, false}, {"saau", 0, true, true},
	} {
		others := []*fsmpb.Absence{{Members: []uint64{c.absent}}}
		for removed, want := range map[bool]bool{false: c.maintenance, true: c.removable} {
			if got := quorumObstacle(members(c.states), []uint64{1}, others, removed); (got == "") != want {
				t.Errorf("%+v, removed %v: got %q", c, removed, got)
			}
		}
	}
}

func TestTwoMetadataServersAreReported(t *testing.T) {
	for states, want := range map[string]bool{"a": false, "aa": true, "au": true, "aj": true, "aaj": true, "aaa": false, "aau": false,
		"as": true, "aad": true, "aaas": false} {
		got := false
		if twoMembers(members(states), func(health.Condition) { got = true }); got != want {
			t.Errorf("%s: got %v", states, got)
		}
	}
}
