package leader_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/packpb"
)

// packedBytes is the data of a pack from installPack.
const packedBytes = 12 << 30

// installPack records a pack with two data shards and a shard on each of the servers.
func installPack(c *metatest.Cluster, file uint64, index uint32, servers []*metatest.Server) *packpb.Pack {
	id := c.Do(&fsmpb.Command{Command: &fsmpb.Command_Pack{Pack: &packpb.Change{Change: &packpb.Change_Reserve{Reserve: &packpb.Reserve{}}}}}).(uint64)
	p := &packpb.Pack{Identity: &packpb.Identity{Id: id, File: file, Index: index, Data: 2, Parity: uint32(len(servers) - 2)},
		DataSize: packedBytes, ShardSize: packedBytes / 2}
	for _, s := range servers {
		p.Shards = append(p.Shards, &packpb.Shard{Server: s.ID})
	}
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_Pack{Pack: &packpb.Change{Change: &packpb.Change_Install{Install: &packpb.Install{Pack: p, Domain: "host"}}}}})
	return p
}

func TestTheWeakestPackDecidesTheSpareShards(t *testing.T) {
	play(t, 5, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Allocate(2)
		installPack(c, v.File, 0, s)
		installPack(c, v.File, 1, s[:3])
		check := func(when string) {
			f, err := c.Leader().Lookup(t.Context(), &metapb.LookupRequest{Path: "/f"})
			if err != nil || f.Packing.GetSpare() != 1 {
				t.Errorf("%s: %v, %v", when, f.GetPacking(), err)
			}
		}
		check("at once")
		time.Sleep(10 * time.Second)
		check("after a walk")
		s[4].Stop()
		time.Sleep(10 * time.Second)
		check("while the stronger pack lacks a shard")
	})
}

func TestAShardBehindABlockedPortDoesNotCount(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Allocate(1)
		installPack(c, v.File, 0, s)
		c.Leader().Sessions().SetCutOff(map[uint32]time.Time{s[0].ID: time.Now()})
		c.Within(time.Minute, "no shard is spare", func() bool { return lookup(t, c, "/f").Packing.GetSpare() == 0 })
		c.Leader().Sessions().SetCutOff(nil)
		c.Within(time.Minute, "a shard is spare", func() bool { return lookup(t, c, "/f").Packing.GetSpare() == 1 })
	})
}

func TestPacksBelowAVolumeCountForIt(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		parent, _ := cloned(t, c, "/c")
		parent.Allocate(1)
		installPack(c, parent.File, 0, s)
		if p := lookup(t, c, "/c").Packing; p.GetSpare() != 1 || p.Usage.Packs != 0 {
			t.Errorf("a clone depends on its parent's packs, but does not own them: %v", p)
		}
		parent.shut(t, true)
		switchTo(t, c, snapshotsOf(t, c, "/f")[0], parent.File, codes.OK)
		if p := lookup(t, c, "/f").Packing; p.GetSpare() != 1 || p.Usage.Packs != 1 {
			t.Errorf("a volume keeps its packs after a rollback: %v", p)
		}
	})
}

func TestARepeatedCreationIsRecognizedAfterTheClientIsUpgraded(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		for _, check := range []packpb.Check{packpb.Check_UNCHECKED, packpb.Check_SAFE} {
			_, err := c.Leader().Create(t.Context(), &metapb.CreateRequest{Path: "/new", Size: 512, Uuid: slices.Repeat([]byte{1}, 16), Check: check})
			wantCode(t, err, codes.OK)
		}
	})
}

func TestAServerThatAnEncodingNeedsIsNotRemoved(t *testing.T) {
	play(t, 4, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		_, err := c.Leader().Create(t.Context(), &metapb.CreateRequest{Path: "/new", Size: 512, Attributes: &metapb.Attributes{Encoding: "2+2"}})
		wantCode(t, err, codes.OK)
		_, err = c.Leader().RemoveServers(t.Context(), &metapb.RemoveServersRequest{Ids: []uint32{s[0].ID}, Action: metapb.RemoveServersRequest_RELEASE})
		if wantCode(t, err, codes.FailedPrecondition); !strings.Contains(err.Error(), "has 3 after the removal; choose a smaller scheme") {
			t.Error(err)
		}
	})
}

func TestUnpackingLeavesRoomForVolumesThatAreBeingUnpacked(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		encode := func(path, encoding string, check packpb.Check, want codes.Code) {
			change := &metapb.SetAttributesRequest{Path: path, Attributes: &metapb.Attributes{Encoding: encoding}, Check: check}
			_, err := c.Leader().SetAttributes(t.Context(), change)
			wantCode(t, err, want)
		}
		for _, path := range []string{"/a", "/b"} {
			_, err := c.Leader().Create(t.Context(), &metapb.CreateRequest{Path: path, Size: 1 << 30})
			wantCode(t, err, codes.OK)
			v := c.Client(path[1], 1).Open(path)
			v.Allocate(1)
			encode(path, "2+1", packpb.Check_UNCHECKED, codes.OK)
			installPack(c, v.File, 0, s)
		}
		for _, server := range s {
			server.SetFree(packedBytes * 5 / 6) // each volume needs half of packedBytes on each server
		}
		time.Sleep(10 * time.Second)
		encode("/a", packpb.None, packpb.Check_SAFE, codes.OK)
		encode("/a", packpb.None, packpb.Check_SAFE, codes.OK) // a repeat does not count twice
		encode("/b", packpb.None, packpb.Check_SAFE, codes.FailedPrecondition)
	})
}

func TestTheConditionsOfPacksAreEventsOfVolumes(t *testing.T) {
	severities := map[string]events.Severity{"shards-missing": events.Warning, "shards-unavailable": events.Error, "packing-stalled": events.Warning}
	for code, severity := range severities {
		if k := events.KindOf(code); k.System != events.Volumes || k.Severity != severity || k.Settles == 0 {
			t.Errorf("%+v", k)
		}
	}
}

func TestTheEventOfACorruptShardNamesItsVolume(t *testing.T) {
	watch(t, func(w *watched) {
		w.Create("/g", 3, 2)
		v := w.Client('a', 1).Open("/g")
		v.Allocate(1)
		onePerHost := []*metatest.Server{w.servers[0], w.servers[2], w.servers[4]}
		file, index := installPack(w.Cluster, v.File, 0, onePerHost).Name(0).Chunk()
		w.servers[0].Report(&metapb.BadReplicas{File: file, Indices: []uint32{index}, Corrupt: true, What: "checksum mismatch"})
		w.says("chunk-server-error: Chunk server 1025 reports a hard error on a shard of /g: checksum mismatch")
	})
}

func TestARemovalDoesNotCountOnCorruptShardsOrReplicas(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Allocate(1)
		p := installPack(c, v.File, 0, s)
		s[0].Stop()
		for _, server := range s[1:] {
			server.Hook(func(*metapb.Command) error { return errors.New("no repair succeeds") })
		}
		corrupt := func(server *metatest.Server, k fsm.ChunkKey) {
			server.Report(&metapb.BadReplicas{File: k.File, Indices: []uint32{k.Index}, What: "a test", Corrupt: true})
		}
		check := func(lost uint64) {
			t.Helper()
			synctest.Wait()
			r, err := c.Leader().RemoveServers(t.Context(), &metapb.RemoveServersRequest{Ids: []uint32{s[0].ID}, Action: metapb.RemoveServersRequest_CHECK})
			if err != nil || r.Servers[0].Lost != lost {
				t.Errorf("%v, %v; want %d lost", r, err, lost)
			}
		}
		check(0)
		corrupt(s[1], fsm.ShardKey(p.Name(1)))
		check(1)
		corrupt(s[1], fsm.ChunkKey{File: v.File})
		corrupt(s[2], fsm.ChunkKey{File: v.File})
		check(2)
	})
}
