package blockstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// ErrSmallFile: the file has its content with the metadata, and nothing in chunks.
var ErrSmallFile = errors.New("the file has no chunks yet")

// besidePause is how long ReadBeside waits after a read that has met a write.
const besidePause = 10 * time.Millisecond

// ReadBeside reads from a file that another client may hold, without the lease: at most 32 MiB. It
// returns how much of data lies within the file, as long as that was when it was last flushed.
//
// The data are never older than what the holder had flushed when the call began. Every replica in
// sync has each acknowledged write, and none leaves the chunk without a new version (R4). So it is
// enough to find, after the read, that the version is still the one that was read from. A block
// that the holder writes at the same moment may fail its checksum, and is read again.
func (c *Client) ReadBeside(ctx context.Context, file uint64, data []byte, offset int64) (int, error) {
	before, err := c.lookBeside(ctx, file, offset, int64(len(data)), 0)
	for err == nil {
		n := int(max(0, min(int64(len(data)), int64(before.Info.Size)-offset)))
		if n == 0 {
			return 0, nil
		}
		readErr := c.readOnceBeside(ctx, before, data[:n], offset)
		var after *metapb.GetChunksReply
		after, err = c.lookBeside(ctx, file, offset, int64(len(data)), before.Info.Effective.ChunkSize)
		switch {
		case err != nil:
		case readErr == nil && sameChunks(before, after) && !truncated(before, after):
			return n, nil
		case ctx.Err() != nil:
			return 0, errors.Join(readErr, ctx.Err())
		case c.ctx.Err() != nil:
			return 0, ErrClientClosed
		case readErr != nil:
			retry.Wait(ctx.Done(), besidePause)
		}
		before = after
	}
	return 0, fmt.Errorf("read file %d: %w", file, err)
}

// lookBeside asks where a range is at the moment. chunkSize is the file's; 0: not known.
func (c *Client) lookBeside(ctx context.Context, file uint64, offset, length int64, chunkSize uint64) (*metapb.GetChunksReply, error) {
	if chunkSize == 0 {
		rep, err := c.getChunks(ctx, &metapb.GetChunksRequest{File: file, Limit: 1, Info: true})
		if err != nil {
			return nil, err
		}
		if chunkSize = rep.GetInfo().GetEffective().GetChunkSize(); chunkSize == 0 {
			return nil, fmt.Errorf("the metadata servers returned an invalid description: %v", rep)
		}
	}
	in := &metapb.GetChunksRequest{File: file, Info: true}
	for at := uint64(offset) / chunkSize; at <= uint64(offset+max(length, 1)-1)/chunkSize; at++ {
		in.Only = append(in.Only, uint32(at))
	}
	rep, err := c.getChunks(ctx, in)
	if err == nil && rep.GetInfo().GetSmall() {
		err = ErrSmallFile
	}
	return rep, err
}

// sameChunks reports whether the range was in the same replicas and layer before and after a read.
func sameChunks(a, b *metapb.GetChunksReply) bool {
	return slices.Equal(a.Info.Layers, b.Info.Layers) && slices.EqualFunc(a.Chunks, b.Chunks, func(x, y *metapb.Chunk) bool { return proto.Equal(x, y) })
}

// truncated reports whether the file became shorter during a read. The holder records that before
// it clears the rest, so the read may have found zeros that the file never contained. It may
// have grown again since, which only the count reveals. Below metadata level 14 there is none.
func truncated(before, after *metapb.GetChunksReply) bool {
	return after.Info.Size < before.Info.Size || after.Info.Truncations != before.Info.Truncations
}

// readOnceBeside reads as from a snapshot whose newest layer is the one that takes writes.
func (c *Client) readOnceBeside(ctx context.Context, rep *metapb.GetChunksReply, data []byte, offset int64) error {
	f := rep.Info
	of := &metapb.Snapshot{Layer: f.Layers[len(f.Layers)-1], Size: f.Size}
	s, err := c.describedSnapshot(f.Path, f, of)
	if err != nil {
		return err
	}
	s.applyMap(rep.Chunks, rep.Servers)
	if s.parent, err = c.openParent(ctx, f, 0); err != nil {
		return err
	}
	s.ctx, s.cancel = context.WithCancel(c.ctx)
	defer s.Close()
	ctx, cancel := context.WithTimeout(ctx, snapshotWait) // the caller starts over with the file as it is then
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	from, to := offset-offset%block.SectorSize, wholeSectors(offset+int64(len(data)))
	whole := make([]byte, to-from)
	if err := s.readAt(ctx, whole, from); err != nil {
		return err
	}
	copy(data, whole[offset-from:])
	return nil
}
