package sim

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"pstorage/admin/views"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

const wholeChunk = chunkSize / block.Size

// lossStage has the volume /db, of one chunk with one replica. The history knows nothing of it.
type lossStage struct {
	*stage
	ctx   context.Context
	store *blockstore.Client
	admin *client.Client
}

func playLoss(t *testing.T, script func(lossStage)) {
	playWithoutFindings(t, 1, func(st *stage) {
		store, _, stop := st.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
		defer stop()
		admin, err := st.metaClient("admin")
		st.need(err)
		defer admin.Close()
		s := lossStage{st, context.Background(), store, admin}
		s.did(admin.Create(s.ctx, &metapb.CreateRequest{Path: "/db", Size: chunkSize, Attributes: attributes(1, 1)}))
		s.overwrite("/db", 0, wholeChunk)
		script(s)
	})
}

func (s lossStage) did(_ any, err error) { s.need(err) }

func (s lossStage) lookup(path string) *metapb.FileInfo {
	f, err := s.admin.Lookup(s.ctx, &metapb.LookupRequest{Path: path})
	s.need(err)
	return f
}

func (s lossStage) whileOpen(path string, use func(block.Device)) {
	dev, err := s.store.Open(s.ctx, path, blockstore.OpenOptions{})
	s.need(err)
	use(dev)
	if err := dev.Close(); !errors.Is(err, block.ErrLostWrites) {
		s.need(err)
	}
}

func (s lossStage) write(dev block.Device, first, count int64) {
	w := blocktest.Write(first*block.Size, filled()[:count*block.Size])
	blocktest.Do(dev, w)
	s.need(w.Err)
}

func (s lossStage) overwrite(path string, first, count int64) {
	s.whileOpen(path, func(dev block.Device) { s.write(dev, first, count) })
}

func (s lossStage) snapshot() []byte {
	id := []byte("a fixed identity")
	s.whileOpen("/db", func(block.Device) {
		s.did(s.admin.Snapshot(s.ctx, &metapb.SnapshotRequest{Paths: []string{"/db"}, Ids: [][]byte{id}, Name: "monday"}))
	})
	return id
}

func (s lossStage) server() *chunkServer {
	id := s.records()[fsm.ChunkKey{File: s.lookup("/db").Id}].Insync[0]
	return s.servers[slices.IndexFunc(s.servers, func(c *chunkServer) bool { return c.id == id })]
}

// loseChunk replaces the disk that has the chunk of /db.
func (s lossStage) loseChunk() {
	c := s.server()
	s.kill(c, false)
	s.need(s.remove(c, metapb.RemoveServersRequest_FORCE))
	s.replace(c)
	s.until("the chunk is recreated", func() bool { time.Sleep(time.Second); return s.lookup("/db").LostChunks == 0 })
}

// lostIn has the number of lost blocks by volume.
type lostIn map[string]uint64

// reportsNow checks the volumes that the status names, and that it is healthy only without any.
func (s lossStage) reportsNow(when string, want lostIn) {
	status, err := s.admin.Status(s.ctx, &metapb.StatusRequest{})
	s.need(err)
	got := lostIn{}
	for _, c := range status.Conditions {
		for _, name := range c.Objects {
			if c.Code == "blocks-lost" {
				got[name] = s.lookup("/" + name).LostBlocks
			}
		}
	}
	if healthy := status.Health <= metapb.Condition_WARNING; !maps.Equal(got, want) || healthy != (len(want) == 0) {
		s.wrong("%s, the status reports %v, not %v: %v", when, got, want, status.Conditions)
	}
}

func (s lossStage) reports(when string, want lostIn) {
	time.Sleep(5 * time.Second)
	s.reportsNow(when, want)
}

// expectUnhealthy checks that neither a volume nor the cluster claims to be healthy.
func (s lossStage) expectUnhealthy(path string) {
	status, err := s.admin.Status(s.ctx, &metapb.StatusRequest{})
	s.need(err)
	if state := views.NewVolume(s.lookup(path)).State(); state == "healthy" || status.Health <= metapb.Condition_WARNING {
		s.wrong("%s is %s, and the cluster is %v", path, state, status.Health)
	}
}

func (s lossStage) acknowledge(path string) {
	s.did(scrubpb.NewScrubsClient(s.admin).AcknowledgeLoss(s.ctx, &scrubpb.Selection{Path: path}))
}

func TestALossIsReportedUntilItsLastBlockIsDurablyOverwritten(t *testing.T) {
	playLoss(t, func(s lossStage) {
		s.loseChunk()
		s.reportsNow("after the loss", lostIn{"db": wholeChunk})
		s.overwrite("/db", 1, wholeChunk-1)
		s.reports("with one block left", lostIn{"db": 1})
		c := s.server()
		s.kill(c, false)
		s.killLeader()
		s.reports("with a new leader that cannot read the chunk", lostIn{"db": 1})
		s.need(c.back())
		records := func() (n int) {
			s.view(func(v *fsm.View) { n = len(v.LostChunks().All()) })
			return n
		}
		s.whileOpen("/db", func(dev block.Device) {
			s.write(dev, 0, 1)
			if s.reports("after the last write", nil); records() == 0 {
				s.wrong("the chunk is forgotten while a power failure could undo the write")
			}
		})
		s.until("the record is removed", func() bool { return records() == 0 })
	})
}

func TestALossReturnsIfItsOverwriteIsLost(t *testing.T) {
	playLoss(t, func(s lossStage) {
		s.loseChunk()
		s.overwrite("/db", 1, wholeChunk-1)
		s.whileOpen("/db", func(dev block.Device) {
			s.write(dev, 0, 1)
			s.reports("after the write", nil)
			c := s.server()
			s.kill(c, true)
			s.need(c.back())
			r, want := blocktest.Read(0, block.Size), lostIn{}
			if blocktest.Do(dev, r); errors.Is(r.Err, block.ErrLostData) { // unless the server has synced by itself
				want["db"] = 1
			}
			time.Sleep(known)
			s.reports("after the power failure", want)
		})
	})
}

func TestAnAcknowledgmentCoversNoLaterLoss(t *testing.T) {
	playLoss(t, func(s lossStage) {
		s.loseChunk()
		s.acknowledge("/v0")
		s.reports("after another volume's acknowledgment", lostIn{"db": wholeChunk})
		s.acknowledge("/db")
		s.killLeader()
		s.reports("after the acknowledgment", nil)
		s.loseChunk()
		s.reports("after the second loss", lostIn{"db": wholeChunk})
		s.acknowledge("/")
		s.reportsNow("after the directory's acknowledgment", nil)
	})
}

func TestALossFollowsSnapshotsClonesAndRollbacks(t *testing.T) {
	playLoss(t, func(s lossStage) {
		id := s.snapshot()
		s.loseChunk()
		s.overwrite("/db", 0, wholeChunk)
		s.reports("while the snapshot has it", lostIn{"db": wholeChunk})
		s.acknowledge("/db")
		s.did(s.admin.Clone(s.ctx, &metapb.CloneRequest{Path: "/db", Snapshot: "monday", NewPath: "/clone"}))
		s.expectUnhealthy("/clone")
		s.overwrite("/clone", 3, wholeChunk-3)
		s.reports("in a new clone", lostIn{"clone": 3})
		s.did(s.admin.SwitchSnapshot(s.ctx, &metapb.SwitchSnapshotRequest{Id: id, File: s.lookup("/db").Id}))
		s.expectUnhealthy("/db")
		s.reports("after the rollback", lostIn{"db": wholeChunk, "clone": 3})
		s.whileOpen("/clone", func(block.Device) {
			s.did(s.admin.Flatten(s.ctx, &metapb.FlattenRequest{Path: "/clone"}))
			s.until("the clone is flattened", func() bool { return s.lookup("/clone").Parent == nil })
		})
		s.did(s.admin.Remove(s.ctx, &metapb.RemoveRequest{Path: "/db"}))
		s.reports("without the parent", lostIn{"clone": 3})
		s.overwrite("/clone", 0, 3)
		s.reports("at the end", nil)
	})
}

func TestALossThatRecoveredMetadataMissedIsFoundWithoutAScrub(t *testing.T) {
	playLoss(t, func(s lossStage) {
		s.snapshot()
		s.loseChunk()
		s.acknowledge("/db")
		recoverMeta := s.leaveBehind()
		clone, err := s.admin.Clone(s.ctx, &metapb.CloneRequest{Path: "/db", Snapshot: "monday", NewPath: "/clone"})
		s.need(err)
		s.whileOpen("/clone", func(block.Device) {
			s.did(s.admin.Flatten(s.ctx, &metapb.FlattenRequest{Path: "/clone"}))
			s.until("the clone is flattened", func() bool { return s.lookup("/clone").Parent == nil })
		})
		recoverMeta()
		s.until("the loss is reported", func() bool {
			f, err := s.admin.Lookup(s.ctx, &metapb.LookupRequest{Id: clone.Id})
			if err == nil {
				s.expectUnhealthy(f.Path)
			}
			return f.GetLostBlocks() == wholeChunk
		})
	})
}

func TestACloneIsNotHealthyWhileItsParentIsOffline(t *testing.T) {
	playLoss(t, func(s lossStage) {
		s.snapshot()
		s.did(s.admin.Clone(s.ctx, &metapb.CloneRequest{Path: "/db", Snapshot: "monday", NewPath: "/clone"}))
		c := s.server()
		s.kill(c, false)
		time.Sleep(known)
		if all := s.lookup("/clone").Conditions; len(all) == 0 || all[0].Code != "chunks-offline" {
			s.wrong("the clone has the conditions %v", all)
		}
		s.need(c.back())
	})
}

// alwaysHealthy is a leader that reports no condition.
type alwaysHealthy struct{ metapb.MetaClient }

func (alwaysHealthy) Status(context.Context, *metapb.StatusRequest, ...grpc.CallOption) (*metapb.StatusReply, error) {
	return &metapb.StatusReply{Health: metapb.Condition_HEALTHY}, nil
}

func TestTheAuditorNoticesFalseHealth(t *testing.T) {
	playLoss(t, func(s lossStage) {
		finds := func(when string, want int) {
			if found := (&auditor{s: s.Sim, admin: alwaysHealthy{s.admin}}).contradictions(); len(found) != want {
				s.wrong("%s, the auditor finds %v", when, found)
			}
		}
		s.snapshot()
		s.did(s.admin.Clone(s.ctx, &metapb.CloneRequest{Path: "/db", Snapshot: "monday", NewPath: "/clone"}))
		finds("at first", 0)
		c := s.server()
		s.kill(c, false)
		finds("without the replica", 1)
		s.need(c.back())
		s.loseChunk()
		finds("after a loss in a volume with a clone", 2)
	})
}
