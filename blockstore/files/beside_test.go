package files_test

import (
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
