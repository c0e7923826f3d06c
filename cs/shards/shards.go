// Package shards reads and writes the shards of packs on chunk servers, and caches what a reader
// has to know of each pack. Package pack has the format, and package packpb the names of shards.
package shards

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// Network reaches the chunk servers, as a peer.
type Network interface {
	// Call sends a request and waits for the reply. After an error, the memory of the call may still
	// be in use.
	Call(ctx context.Context, server uint32, address string, c *wire.Call) error
}

// IdentityOf converts the identity of a pack from a message.
func IdentityOf(id *packpb.Identity) pack.Identity {
	return pack.Identity{ID: id.GetId(), Chunk: chunk.ID{File: id.GetFile(), Index: id.GetIndex()}, Version: id.GetVersion(),
		Scheme: pack.Scheme(id.Scheme())}
}

// Message converts the identity of a pack to a message, which is nil for none.
func Message(id pack.Identity) *packpb.Identity {
	if id.ID == 0 {
		return nil
	}
	return &packpb.Identity{Id: id.ID, File: id.Chunk.File, Index: id.Chunk.Index, Version: id.Version,
		Data: uint32(id.Scheme.Data), Parity: uint32(id.Scheme.Parity)}
}

// Check fails unless a message has a place for each shard.
func Check(at *packpb.Located) error {
	n := at.GetPack().GetIdentity().Scheme().Shards()
	if n == 0 || len(at.Pack.Shards) != n || len(at.Addresses) != n {
		return fmt.Errorf("%w: the location of a pack is incomplete", pack.ErrInvalid)
	}
	return nil
}

// ChunkOf returns the chunk that holds a shard.
func ChunkOf(p *packpb.Pack, number int) (id chunk.ID) {
	id.File, id.Index = p.Name(number).Chunk()
	return id
}

// Set is the shards of one pack. It implements pack.Store.
type Set struct {
	Network Network
	At      *packpb.Located // must pass Check
	Timeout time.Duration   // of each request
	// Background reads do not count as the load of clients.
	Background bool
	// UseReserve lets writes use the reserve of full disks.
	UseReserve bool
	// Failed, if set, is told of each read that fails.
	Failed func(number int, err error)
	// LeftOut has the rules that a test switches off.
	LeftOut rules.Set
}

var (
	errNoCopy = fmt.Errorf("%w: its server was removed", pack.ErrDamaged)
	// errCorrupt is damage that the shard's server may not know of.
	errCorrupt = fmt.Errorf("%w: checksum mismatch", pack.ErrDamaged)
	// ErrIO is damage from which a disk may recover. If it counted as an outage, reads would wait for
	// a bad sector without end.
	ErrIO = fmt.Errorf("%w: input/output error", pack.ErrDamaged)
)

// buffers has the memory of calls. A caller's own cannot be used, because it does not wait for a
// server that hangs.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

func buffer(size int) *[]byte {
	b := buffers.Get().(*[]byte)
	*b = slices.Grow((*b)[:0], size)[:size]
	return b
}

func (s *Set) call(ctx context.Context, number int, c *wire.Call) error {
	server, address := s.At.Pack.Shards[number].Server, s.At.Addresses[number]
	if address == "" {
		return errNoCopy
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	c.Chunk, c.Layer, c.Flags = ChunkOf(s.At.Pack, number), packpb.ShardLayer, c.Flags|wire.FlagPeer
	if err := s.Network.Call(ctx, server, address, c); err != nil {
		return fmt.Errorf("chunk server %d: %w", server, err)
	}
	switch c.Status {
	case wire.OK:
		return nil
	case wire.Corrupt:
		return fmt.Errorf("chunk server %d: %w", server, errCorrupt)
	case wire.IOError:
		return fmt.Errorf("chunk server %d: %w", server, ErrIO)
	case wire.NoChunk, wire.Lost, wire.BadRequest:
		return fmt.Errorf("chunk server %d: %w: %v", server, pack.ErrDamaged, c.Status)
	}
	return fmt.Errorf("chunk server %d: %v", server, c.Status)
}

// ReadShard implements pack.Shards. A shard never changes and every page has a checksum, so the
// state of its chunk does not matter.
func (s *Set) ReadShard(ctx context.Context, number int, offset int64, p []byte) error {
	b := buffer(len(p))
	c := &wire.Call{Op: wire.OpRead, Flags: wire.FlagFormer, Offset: uint32(offset), Length: uint32(len(p)), Dst: *b}
	if s.Background {
		c.Op = wire.OpReadLayer
	}
	err := s.call(ctx, number, c)
	if err == nil && !chunk.HasData(slices.Min(c.Codes)) {
		err = fmt.Errorf("%w: a page is missing", errCorrupt)
	}
	if err != nil {
		if s.Failed != nil {
			s.Failed(number, err)
		}
		return err
	}
	copy(p, *b)
	buffers.Put(b)
	return nil
}

// WriteShard implements pack.Store. The leader must have prepared the shard.
func (s *Set) WriteShard(ctx context.Context, number int, offset int64, p []byte) error {
	b, id := buffer(len(p)), ChunkOf(s.At.Pack, number)
	copy(*b, p)
	c := &wire.Call{Op: wire.OpWrite, Epoch: packpb.ShardEpoch, Version: packpb.ShardWriting, Offset: uint32(offset), Length: uint32(len(p)), Data: *b}
	for page := range slices.Chunk(*b, chunk.BlockSize) {
		c.Sums = append(c.Sums, chunk.BlockSum(id, uint32(offset/chunk.BlockSize)+uint32(len(c.Sums)), page))
	}
	if s.UseReserve {
		c.Flags = wire.FlagDiscard
	}
	if err := s.call(ctx, number, c); err != nil {
		return err
	}
	buffers.Put(b)
	return nil
}

// SyncShard implements pack.Store. It also ends all writes to the shard. If the server has crashed
// since the first write, the shard is unverified, and refuses the new version.
func (s *Set) SyncShard(ctx context.Context, number int) error {
	rule := rules.PackDurable
	if s.At.Pack.Shards[number].Copy > 0 {
		rule = rules.ShardDurable
	}
	if !s.LeftOut.Has(rule) {
		if err := s.mark(ctx, number, wire.OpMarkClean, packpb.ShardWriting); err != nil {
			return err
		}
	}
	return s.mark(ctx, number, wire.OpBump, packpb.ShardComplete)
}

func (s *Set) mark(ctx context.Context, number int, op wire.Op, version uint64) error {
	list := []storeapi.ChunkVersion{{Index: ChunkOf(s.At.Pack, number).Index, Version: version}}
	return s.call(ctx, number, &wire.Call{Op: op, Epoch: packpb.ShardEpoch, Body: wire.AppendChunkVersions(nil, list)})
}
