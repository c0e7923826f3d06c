package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/store"
	"pstorage/meta/metapb"
)

// fillToReserve leaves each disk only a part of its reserve, and waits until the leader knows.
func (s *stage) fillToReserve() { s.fillToReserveOn(s.servers) }

func (s *stage) fillToReserveOn(servers []*chunkServer) {
	s.limitToReserve(servers)
	time.Sleep(3 * time.Second)
}

func (s *stage) limitToReserve(servers []*chunkServer) {
	s.diskFaults.Store(true)
	for _, c := range servers {
		total, free, err := c.disk.Space(c.dir)
		s.need(err)
		used := float64(total - free)
		c.disk.Limit(int64(used * (1 + store.DefaultReserve)))
	}
}

func (s *stage) server(id uint32) *chunkServer {
	return s.servers[slices.IndexFunc(s.servers, func(c *chunkServer) bool { return c.id == id })]
}

// addDisk adds a chunk server to the host of another.
func (s *stage) addDisk(beside *chunkServer) {
	n := len(s.servers) + 1
	c := &chunkServer{s: s.Sim, name: fmt.Sprintf("cs%d", n), host: beside.name, number: n}
	s.need(c.create())
	s.need(c.start())
	s.servers = append(s.servers, c)
}

func TestDiscardsWorkInAFullCluster(t *testing.T) {
	playWithoutFindings(t, 1, withLineage(false, func(l *lineage) {
		frozen, rolledBack := l.create(), l.create()
		for _, m := range []*member{frozen, rolledBack} {
			l.putBlocks(m, hotSectors(m.size), false)
		}
		clone := l.branch(l.snapshot(frozen))
		l.rollBack(l.snapshot(rolledBack))
		l.fillToReserve()
		for _, m := range []*member{frozen, rolledBack, clone} {
			w := blocktest.Write(0, make([]byte, block.Size))
			if blocktest.Do(l.opened(m), w); !errors.Is(w.Err, block.ErrNoSpace) {
				l.need(fmt.Errorf("a write to %s in the full cluster: %v", m.path, w.Err))
			}
			l.put(m, 1, 2*blockSectors, true)
			l.put(m, chunkSectors, chunkSectors, true)
			l.shut(m)
		}
		l.cutPower(l.servers...)
		l.checkAll()
		l.heal()
	}))
}

// The old disks stay full, and rebalancing is off, so the replicas that the write needs must move.
func TestAWaitingWriteContinuesWhenDisksAreAdded(t *testing.T) {
	for name, c := range map[string]struct {
		norm, least uint32
		disks       int
		newLeader   bool
	}{
		"one disk for each replica":     {3, 3, 3, false},
		"only disks for the minimum":    {3, 2, 2, false},
		"one replica, and a new leader": {1, 1, 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, func(s *stage) {
				client, meta, stop := s.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
				defer stop()
				ctx := context.Background()
				f, err := meta.Create(ctx, &metapb.CreateRequest{Path: "/thin", Size: chunkSize, Attributes: attributes(c.norm, c.least)})
				s.need(err)
				dev, err := client.Open(ctx, f.Path, blockstore.OpenOptions{RoomWait: stepTimeout})
				s.need(err)
				data := make([]byte, 2*block.Size)
				fillSectors(data, 1, 0)
				first, second := blocktest.Write(0, data[:block.Size]), blocktest.Write(block.Size, data[block.Size:])
				blocktest.Do(dev, first)
				s.need(first.Err)
				s.fillToReserve()
				written := make(chan struct{})
				go func() {
					blocktest.Do(dev, second)
					close(written)
				}()
				s.until("the write waits", dev.WaitsForSpace)
				if c.newLeader {
					s.newLeader()
					time.Sleep(voting)
				}
				chunks, err := meta.GetChunks(ctx, &metapb.GetChunksRequest{File: f.Id})
				s.need(err)
				for _, id := range chunks.Chunks[0].Insync[:c.disks] {
					s.addDisk(s.server(id))
				}
				added := time.Now()
				<-written
				read := blocktest.Read(0, 2*block.Size)
				blocktest.Do(dev, read)
				if took := time.Since(added); second.Err != nil || took > 5*time.Second || !bytes.Equal(read.Data, data) {
					s.wrong("after %v, the write returns %v, and the read %v", took, second.Err, read.Err)
				}
				s.need(dev.Close())
				_, err = meta.Remove(ctx, &metapb.RemoveRequest{Path: f.Path})
				s.need(err)
			})
		})
	}
}
