package shards

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/cs/wire"
	"pstorage/meta/packpb"
)

const testBlocks = 256

var (
	testPack  = pack.Identity{ID: 1, Chunk: chunk.ID{File: 7}, Version: 1, Scheme: pack.Scheme{Data: 2, Parity: 1}}
	allLayers = pack.Span{Highest: 1}
)

// server has one shard.
type server struct {
	shard  []byte
	status wire.Status // of every read
	hangs  bool
	delay  time.Duration
}

// site is the leader and the chunk servers of testPack. Shard n begins on server n+1.
type site struct {
	t      *testing.T
	want   []byte
	reader *Reader

	mu      sync.Mutex
	servers map[uint32]*server
	at      *packpb.Located
	corrupt []uint32 // the shards that were reported to the leader
	lookups int
}

func withSite(t *testing.T, test func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, want: make([]byte, testBlocks*chunk.BlockSize), servers: map[uint32]*server{},
			at: &packpb.Located{Pack: &packpb.Pack{Identity: Message(testPack)}}}
		_, _ = rand.NewChaCha8([32]byte{}).Read(s.want)
		for id := range uint32(testPack.Scheme.Data + testPack.Scheme.Parity) {
			s.servers[id+1] = &server{}
			s.at.Pack.Shards, s.at.Addresses = append(s.at.Pack.Shards, &packpb.Shard{Server: id + 1}), append(s.at.Addresses, fmt.Sprint(id+1))
		}
		s.reader = NewReader(t.Context(), s, s.locate)
		if _, err := pack.Write(t.Context(), pack.Spec{Identity: testPack, Blocks: testBlocks, Layers: []uint32{1}}, s, s.reader.Shards(s.at)); err != nil {
			t.Fatal(err)
		}
		test(s)
		s.reader.Wait()
	})
}

// Fill implements pack.Source.
func (s *site) Fill(_ context.Context, _ pack.Span, first uint32, codes []uint32, data []byte) error {
	for i := range codes {
		block := s.want[(int(first)+i)*chunk.BlockSize:][:chunk.BlockSize]
		if codes[i] = chunk.BlockSum(testPack.Chunk, first+uint32(i), block); data != nil {
			copy(data[i*chunk.BlockSize:], block)
		}
	}
	return nil
}

// Call implements Network.
func (s *site) Call(ctx context.Context, id uint32, _ string, c *wire.Call) error {
	if s.servers[id].hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	time.Sleep(s.servers[id].delay)
	s.mu.Lock()
	defer s.mu.Unlock()
	to := s.servers[id]
	switch c.Op {
	case wire.OpWrite:
		to.shard = append(to.shard, make([]byte, max(0, int(c.Offset+c.Length)-len(to.shard)))...)
		copy(to.shard[c.Offset:], c.Data)
	case wire.OpRead, wire.OpReadLayer:
		copy(c.Dst, to.shard[c.Offset:])
		c.Status, c.Codes = to.status, []uint32{chunk.BlockSum(c.Chunk, 0, c.Dst[:chunk.BlockSize])}
	}
	return nil
}

func (s *site) locate(_ context.Context, in *packpb.GetPackRequest) (*packpb.Located, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lookups++
	s.corrupt = append(s.corrupt, in.Corrupt...)
	return proto.CloneOf(s.at), nil
}

// read returns how many blocks are lost. All others must have their data.
func (s *site) read() (lost int, err error) {
	s.t.Helper()
	codes, data := slices.Repeat([]uint32{chunk.Absent}, testBlocks), make([]byte, len(s.want))
	if err := s.reader.Read(testPack, allLayers, 0, codes, data); err != nil {
		return 0, err
	}
	for i, code := range codes {
		from, to := i*chunk.BlockSize, (i+1)*chunk.BlockSize
		if code == chunk.Lost {
			lost++
		} else if !bytes.Equal(data[from:to], s.want[from:to]) {
			s.t.Fatalf("block %d is wrong", i)
		}
	}
	return lost, nil
}

func (s *site) wantAll() {
	s.t.Helper()
	if lost, err := s.read(); lost > 0 || err != nil {
		s.t.Fatalf("%d blocks are lost: %v", lost, err)
	}
}

func TestOnlyTheFirstReadWaitsForAServerThatHangs(t *testing.T) {
	withSite(t, func(s *site) {
		s.wantAll()
		s.servers[1].hangs = true
		for _, want := range []time.Duration{patience, 0} {
			began := time.Now()
			if s.wantAll(); time.Since(began) != want {
				s.t.Errorf("the read took %v of virtual time, want %v", time.Since(began), want)
			}
		}
	})
}

// settledLatency returns the virtual time that a read takes once the reader knows the servers.
func (s *site) settledLatency() (took time.Duration) {
	for range 10 {
		began := time.Now()
		s.wantAll()
		took = time.Since(began)
		time.Sleep(avoidFor)
		s.reader.Wait()
	}
	return took
}

func TestASlowShardIsSkippedOnlyIfFasterOnesCanReplaceIt(t *testing.T) {
	const slow = patience / 2
	for name, test := range map[string]struct {
		fault func(map[uint32]*server)
		want  time.Duration
	}{
		"one is slow":      {func(s map[uint32]*server) { s[1].delay = slow }, 0},
		"one hangs":        {func(s map[uint32]*server) { s[1].hangs = true }, 0},
		"two are slow":     {func(s map[uint32]*server) { s[1].delay, s[2].delay = slow, slow }, slow},
		"the parity hangs": {func(s map[uint32]*server) { s[1].delay, s[3].hangs = slow, true }, slow},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(s *site) {
				test.fault(s.servers)
				if took := s.settledLatency(); took != test.want {
					s.t.Errorf("a read takes %v of virtual time, want %v", took, test.want)
				}
			})
		})
	}
}

func TestShardsThatHaveMovedAreNotLost(t *testing.T) {
	withSite(t, func(s *site) {
		s.wantAll()
		for _, shard := range s.at.Pack.Shards {
			old := s.servers[shard.Server]
			shard.Server += 10
			s.servers[shard.Server], old.status = &server{shard: old.shard}, wire.NoChunk
		}
		s.wantAll()
	})
}

func TestACorruptShardIsReported(t *testing.T) {
	withSite(t, func(s *site) {
		s.wantAll()
		s.servers[2].status = wire.Corrupt
		s.wantAll()
		if s.reader.Wait(); !slices.Equal(s.corrupt, []uint32{1}) {
			s.t.Errorf("the leader knows of %v", s.corrupt)
		}
	})
}

func TestOnlyCorruptionIsReportedBeyondTheRateOfLookups(t *testing.T) {
	withSite(t, func(s *site) {
		failInNewPack := func(err error) {
			s.reader.watched(s.reader.remember(s.at, &pack.Index{Identity: testPack}), patience).Failed(1, err)
			s.reader.Wait()
		}
		for range 2 * relocateBurst {
			failInNewPack(errAvoided)
		}
		if failInNewPack(errCorrupt); s.lookups != relocateBurst+1 || len(s.corrupt) != 1 {
			s.t.Errorf("%d lookups have reported the shards %v", s.lookups, s.corrupt)
		}
	})
}

func TestBlocksAreLostOnlyIfTheirShardsCannotReturn(t *testing.T) {
	withSite(t, func(s *site) {
		s.wantAll()
		s.servers[1].status, s.servers[3].hangs = wire.NoChunk, true
		if lost, err := s.read(); err == nil || errors.Is(err, pack.ErrLost) {
			s.t.Errorf("while the parity may return, %d blocks are lost: %v", lost, err)
		}
		s.reader.Wait()
		s.servers[3].status, s.servers[3].hangs = wire.NoChunk, false
		if lost, err := s.read(); lost == 0 || lost == testBlocks || err != nil {
			s.t.Errorf("%d blocks are lost, want only those of the first shard: %v", lost, err)
		}
	})
}

func TestAnUpperLayerOfAPackWithoutIndexIsUnreadable(t *testing.T) {
	withSite(t, func(s *site) {
		for _, server := range s.servers {
			server.status = wire.NoChunk
		}
		codes := slices.Repeat([]uint32{chunk.Absent}, testBlocks)
		if err := s.reader.Read(testPack, pack.Span{Lowest: 1, Highest: 1}, 0, codes, nil); !errors.Is(err, pack.ErrLost) {
			s.t.Errorf("the layer reads as %v: %v", codes[:1], err)
		}
		if lost, err := s.read(); lost != testBlocks || err != nil {
			s.t.Errorf("%d blocks are lost, want all: %v", lost, err)
		}
	})
}
