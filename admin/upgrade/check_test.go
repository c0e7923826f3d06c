package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// sound returns the state of a healthy cluster with version "old".
func sound(metadataServers int) State {
	s := State{Status: &metapb.StatusReply{Chunks: 10}}
	for id := range uint64(metadataServers) {
		s.Status.Mds = append(s.Status.Mds, &metapb.Mds{Id: id + 1, State: metapb.Mds_AVAIL, Leader: id == 0, Version: "old"})
	}
	for id := range uint32(3) {
		s.Status.Servers = append(s.Status.Servers, &metapb.Server{Id: 1025 + id, State: metapb.Server_ACTIVE, Version: "old"})
	}
	return s
}

func volume(norm, least uint32, chunks uint64) []*metapb.FileInfo {
	return []*metapb.FileInfo{{Path: "/v", Chunks: chunks, Effective: &metapb.Attributes{ReplicasNorm: norm, ReplicasMin: least}}}
}

func (s *State) pack(spare int32, degraded uint64) {
	s.Volumes, s.Status.Packing = volume(3, 2, 1), &packpb.Status{Degraded: degraded}
	s.Volumes[0].Packing = &packpb.Status{Spare: &spare, Degraded: degraded}
}

func codesOf(all []Obstacle) string {
	var found []string
	for _, o := range all {
		found = append(found, o.Code)
	}
	return strings.Join(found, " ")
}

func TestADaemonIsSparedOnlyIfNothingDependsOnIt(t *testing.T) {
	for name, c := range map[string]struct {
		servers int
		change  func(*State)
		want    string
	}{
		"all is well":            {3, func(s *State) { s.Volumes = volume(3, 2, 1) }, ""},
		"one of three is down":   {3, func(s *State) { s.Status.Mds[1].State = metapb.Mds_UNAVAIL }, "metadata-majority"},
		"one has just stopped":   {3, func(s *State) { s.Silent = []uint64{2} }, "metadata-majority"},
		"one is far behind":      {3, func(s *State) { s.Status.Mds[1].Behind = mostBehind + 1 }, "metadata-majority"},
		"one of four is down":    {4, func(s *State) { s.Silent = []uint64{2} }, "metadata-majority"},
		"one of five is down":    {5, func(s *State) { s.Silent = []uint64{2} }, ""},
		"two of five are down":   {5, func(s *State) { s.Silent = []uint64{2, 3} }, "metadata-majority"},
		"a fourth is joining":    {4, func(s *State) { s.Status.Mds[3].State = metapb.Mds_JOINING }, "metadata-server-joining"},
		"there is only one":      {1, func(*State) {}, "few-metadata-servers"},
		"there are only two":     {2, func(*State) {}, "few-metadata-servers"},
		"a chunk server is away": {3, func(s *State) { s.Status.Servers[0].State = metapb.Server_INACTIVE }, "chunk-server-down"},
		"its data were rebuilt":  {3, func(s *State) { s.Status.Servers[0].State = metapb.Server_OFFLINE }, ""},
		"it has just come back":  {3, func(s *State) { s.Status.Servers[0].Unverified = 1 }, "replicas-unverified"},
		"a replica is missing":   {3, func(s *State) { s.Status.Degraded = 1 }, "replicas-missing"},
		"a block is bad":         {3, func(s *State) { s.Status.Awaiting = 1 }, "blocks-bad"},
		"metadata are recovered": {3, func(s *State) { s.Status.Verifying = true }, "metadata-recovered"},
		"a host has the lock":    {3, func(s *State) { s.Restarting = []string{"b"} }, "restarting"},
		"replicas=1":             {3, func(s *State) { s.Volumes = volume(1, 1, 1) }, "single-replica"},
		"replicas=1, no data":    {3, func(s *State) { s.Volumes = volume(1, 1, 0) }, ""},
		"replicas=2:2":           {3, func(s *State) { s.Volumes = volume(2, 2, 1) }, "no-spare-replica"},
		"packs are complete":     {3, func(s *State) { s.pack(1, 0) }, ""},
		"a shard is missing":     {3, func(s *State) { s.pack(0, 1) }, "shards-missing"},
		"a pack has one copy":    {3, func(s *State) { s.pack(0, 0) }, "single-replica"},
	} {
		s := sound(c.servers)
		c.change(&s)
		if got := codesOf(s.Obstacles(MetadataServer, ChunkServer)); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestTheOrderIsFollowersLeaderChunkServersFrontEnds(t *testing.T) {
	s := sound(3)
	s.Status.Mds[1].Version, s.Status.Servers[1].State = "new", metapb.Server_DROPPED
	s.Daemons = []*metapb.Daemon{{Kind: "targetd", Version: "old"}, {Kind: "csd", Version: "old"}, {Kind: "mount", SilentUnix: 1}}
	var got []string
	for _, d := range s.Order("new") {
		got = append(got, fmt.Sprint(d.Kind, " ", d.ID))
	}
	if want := []string{"mdsd 3", "mdsd 1", "csd 1025", "csd 1027", "targetd 0"}; !slices.Equal(got, want) {
		t.Errorf("the order is %q", got)
	}
	for kind, want := range map[Kind]string{MetadataServer: "", ChunkServer: "order", FrontEnd: "order"} {
		if got := codesOf(s.earlier(kind, "new")); got != want {
			t.Errorf("%s: %q, want %q", kind, got, want)
		}
	}
}

func TestNothingIsRestartedBesideADaemonThatWouldBeRefused(t *testing.T) {
	mount := &metapb.Daemon{Kind: "mount", Host: "b", Version: "0.4.0", ChecksDeletion: true}
	s := State{Daemons: []*metapb.Daemon{mount, {Kind: "targetd", Host: "a", Version: "0.6.0", ChecksDeletion: true}}}
	if got := Passing(s.Obstacles()); len(got) != 1 || !strings.HasSuffix(got[0].What, "first: mount on b (0.4.0)") {
		t.Errorf("got %v", got)
	}
	mount.SilentUnix = 1
	if got := s.Obstacles(); len(got) > 0 {
		t.Errorf("after the mount has ended: %v", got)
	}
}
