package files_test

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"pstorage/blockstore"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

// afterLocating calls a function between the lookup of a range's chunks and the read from them.
type afterLocating struct {
	*client.Client
	do func()
}

func (m afterLocating) GetChunks(ctx context.Context, in *metapb.GetChunksRequest, o ...grpc.CallOption) (*metapb.GetChunksReply, error) {
	rep, err := m.Client.GetChunks(ctx, in, o...)
	if len(in.Only) > 0 {
		m.do()
	}
	return rep, err
}

func TestAnotherHostReadsNoZerosFromATruncatedRange(t *testing.T) {
	t.Parallel()
	k := start(t)
	f, id := k.mount(t).disk(t, "log", 1, 100_000)
	truncate := sync.OnceFunc(func() { wants(t, "truncate", errors.Join(f.Truncate(t.Context(), 10), f.Sync(t.Context())), 0) })
	b := k.mount(t)
	store, err := blockstore.New(blockstore.Config{Meta: afterLocating{b.meta, truncate}, Identity: b.id})
	wants(t, "connect", err, 0)
	defer store.Close()
	if n, err := store.ReadBeside(t.Context(), uint64(id), make([]byte, 1000), 0); n != 10 || err != nil {
		t.Errorf("read %d bytes, %v; want 10", n, err)
	}
}

// aroundReading calls functions just before and just after the first read from chunks.
type aroundReading struct {
	*client.Client
	before, after func()
	lookups       int
}

func (m *aroundReading) GetChunks(ctx context.Context, in *metapb.GetChunksRequest, o ...grpc.CallOption) (*metapb.GetChunksReply, error) {
	if len(in.Only) > 0 && in.Info {
		if m.lookups++; m.lookups == 1 {
			defer m.before()
		} else if m.lookups == 2 {
			m.after()
		}
	}
	return m.Client.GetChunks(ctx, in, o...)
}

func TestAnotherHostReadsNoZerosFromARangeThatWasTruncatedAndRewritten(t *testing.T) {
	t.Parallel()
	k, ctx := start(t), t.Context()
	f, id := k.mount(t).disk(t, "log", 1, 100_000)
	b, want := k.mount(t), bytes.Repeat([]byte{2}, 100_000)
	meta := &aroundReading{Client: b.meta,
		before: func() { wants(t, "truncate", errors.Join(f.Truncate(ctx, 10), f.Sync(ctx)), 0) },
		after:  func() { wants(t, "write", errors.Join(f.WriteAt(ctx, want, 0), f.Sync(ctx)), 0) }}
	store, err := blockstore.New(blockstore.Config{Meta: meta, Identity: b.id})
	wants(t, "connect", err, 0)
	defer store.Close()
	got := make([]byte, len(want))
	if n, err := store.ReadBeside(ctx, uint64(id), got, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("read %d bytes, of which %d are zeros, %v", n, bytes.Count(got, []byte{0}), err)
	}
}
