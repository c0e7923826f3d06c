package checksums

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"testing"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/blockstore"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/pack"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/blockdata"
)

var (
	id   = chunk.ID{File: 1025, Index: 7}
	data = blockdata.Colliding(1, chunk.BlockSize)
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAForeignSectorWithTheSameCRCIsNeverRead(t *testing.T) {
	for name, intact := range map[string]int{"one replica is intact": 1, "all are damaged": 0} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const servers = 3
			c := admintest.Start(t, servers)
			_, err := c.Admin.CreateVolume(t.Context(), "v", admin.VolumeOptions{Size: 1 << 20, Attributes: attr.Values{"replicas": "3:1", "chunk-size": "1M"}})
			must(t, err)
			client, err := c.Admin.BlockClient()
			must(t, err)
			defer client.Close()
			v, err := client.Open(t.Context(), "/v", blockstore.OpenOptions{})
			must(t, err)
			blocktest.Must(t, v, blocktest.Write(0, data))
			for i := intact; i < servers; i++ {
				must(t, c.Tamper(i, data[:blockdata.SectorSize], blockdata.Colliding(2, blockdata.SectorSize)))
			}
			read := blocktest.Read(0, chunk.BlockSize)
			blocktest.Do(v, read)
			if failed := read.Err != nil; failed != (intact == 0) || !failed && !bytes.Equal(read.Data, data) {
				t.Errorf("the read ends with %v, and has the right data: %v", read.Err, bytes.Equal(read.Data, data))
			}
		})
	}
}

func TestTheStoreHashesTheWritesOfOlderClients(t *testing.T) {
	fsys, a := disktest.NewMem(1), storeapi.Access{Epoch: 1, Version: 1, Layer: 1}
	must(t, store.Create(fsys, "cs"))
	s, err := store.Open(fsys, "cs", store.Options{})
	must(t, err)
	defer s.Close()
	must(t, s.Prepare([]store.Preparation{{ID: id, Blocks: chunk.MinBlocks, Layers: []uint32{1}, Epoch: 1, Version: 1, State: store.InSync}})[0])
	crc := func(block uint32) []uint32 { return []uint32{chunk.BlockCRC(id, block, data)} }
	batch := []storeapi.Part{{Off: 2 * chunk.BlockSize, Data: data, Sums: crc(2)}}
	s.WriteBatch(id, a, batch)
	must(t, errors.Join(s.Write(id, a, 0, data, crc(0), false), s.WriteAtomic(id, a, chunk.BlockSize, crc(1), data), batch[0].Err))
	codes := make([]uint32, 3)
	must(t, s.Table(id, a, 0, 3*chunk.BlockSize, codes, false))
	for block, code := range codes {
		if want := chunk.BlockSum(id, uint32(block), data); code != want {
			t.Errorf("block %d has the code %#x, want the hash %#x", block, code, want)
		}
	}
}

// oneBlock is a replica whose first block has data.
type oneBlock struct{}

func (oneBlock) Fill(_ context.Context, _ pack.Span, first uint32, codes []uint32, p []byte) error {
	if first == 0 && codes[0] == chunk.Absent {
		codes[0] = chunk.BlockSum(id, 0, data)
		copy(p, data)
	}
	return nil
}

// shards stores the shards of a small pack.
type shards struct {
	mu      sync.Mutex
	content [2][2 << 20]byte
}

func (s *shards) ReadShard(_ context.Context, shard int, offset int64, p []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	copy(p, s.content[shard][offset:])
	return nil
}

func (s *shards) WriteShard(_ context.Context, shard int, offset int64, p []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	copy(s.content[shard][offset:], p)
	return nil
}

func (*shards) SyncShard(context.Context, int) error { return nil }

func TestAPackKeepsCRCsForOlderServersAndReturnsHashes(t *testing.T) {
	s, spec := new(shards), pack.Spec{Blocks: chunk.MinBlocks, Layers: []uint32{1}}
	spec.ID, spec.Chunk, spec.Scheme = 1, id, pack.Scheme{Data: 1, Parity: 1}
	index, err := pack.Write(t.Context(), spec, oneBlock{}, s)
	must(t, err)
	if stream := binary.LittleEndian.AppendUint32(bytes.Clone(data), chunk.BlockCRC(id, 0, data)); !bytes.Contains(s.content[0][:], stream) {
		t.Error("the block is not followed by its CRC")
	}
	codes := []uint32{chunk.Absent}
	must(t, pack.NewReader(index, s).Fill(t.Context(), pack.Span{Highest: 1}, 0, codes, make([]byte, chunk.BlockSize)))
	if want := chunk.BlockSum(id, 0, data); codes[0] != want {
		t.Errorf("the block has the code %#x, want the hash %#x", codes[0], want)
	}
}
