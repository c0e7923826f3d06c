package sim

import (
	"context"
	"slices"
	"strings"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

// endUnlimitedWaits acts as the administrator after a power failure, until ctx ends.
func (l *liveness) endUnlimitedWaits(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		for v := range l.cached {
			l.s.endUnlimitedWait(v)
		}
	}
}

// endUnlimitedWait runs the command that the status names for a volume that waits without a limit,
// and reports whether it did. Only a block that is invalid on all available replicas justifies that
// wait (R6trial).
func (s *Sim) endUnlimitedWait(v *volume) (ended bool) {
	ctx, cancel := context.WithTimeout(context.Background(), pauseLimit)
	defer cancel()
	admin, err := s.metaClient("admin")
	if err != nil {
		return false
	}
	defer admin.Close()
	status, _ := admin.Status(ctx, &metapb.StatusRequest{})
	if !slices.ContainsFunc(status.GetConditions(), func(c *metapb.Condition) bool {
		return c.Code == "chunks-offline" && slices.Contains(c.Objects, v.path[1:]) &&
			strings.Contains(c.Summary, "without a time limit") && strings.Contains(c.Advice, "pstorage acknowledge-loss --continue")
	}) || !s.hasInvalidBlock(v) {
		return false
	}
	_, err = scrubpb.NewScrubsClient(admin).AcknowledgeLoss(ctx, &scrubpb.Selection{Path: v.path, ContinueCrashed: true})
	s.trace.logf("admin", "acknowledge-loss --continue %s: %v", v.path, err)
	return err == nil
}

// hasInvalidBlock reports whether a block of a volume fails its checksum on all running members.
func (s *Sim) hasInvalidBlock(v *volume) bool {
	s.look()
	for k, rec := range s.records() {
		if s.volumeOf(k.File) != v {
			continue
		}
		up := slices.DeleteFunc(slices.Clone(s.servers), func(c *chunkServer) bool { return c.store == nil || !slices.Contains(rec.Insync, c.id) })
		for _, layer := range s.layersOf(k.File) {
			for b := range uint32(chunkSize / block.Size) {
				if len(up) > 0 && !slices.ContainsFunc(up, func(c *chunkServer) bool {
					data, intact := c.readBlock(chunkID(k), layer, b)
					return intact || data == nil
				}) {
					return true
				}
			}
		}
	}
	return false
}

func (s *Sim) layersOf(file uint64) (layers []uint32) {
	for _, m := range s.mds {
		if server := m.running(); server != nil && server.Leading() {
			_ = server.View(func(v *fsm.View) error {
				layers = slices.Clone(v.Node(file).GetLayers())
				return nil
			})
		}
	}
	return layers
}

func (c *chunkServer) replica(id chunk.ID) (found store.Replica) {
	c.store.Inventory(func(r store.Replica) bool {
		if r.ID == id {
			found = r
		}
		return true
	})
	return found
}

// readBlock reads a block of a layer as another chunk server would.
func (c *chunkServer) readBlock(id chunk.ID, layer, b uint32) (data []byte, intact bool) {
	access, codes := storeapi.Access{Version: c.replica(id).Version, Layer: layer, Peer: true, Unverified: true}, make([]uint32, 1)
	data, err := c.store.ReadLayer(id, access, b*block.Size, block.Size, codes, nil)
	if err != nil {
		return nil, false
	}
	return data, !chunk.HasData(codes[0]) || chunk.Verify(id, b, codes[0], data)
}
