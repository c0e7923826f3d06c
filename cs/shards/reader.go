package shards

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

const (
	// readLimit bounds a read for which a client waits. After 3 s, it would give up on the whole
	// server.
	readLimit = 2500 * time.Millisecond
	// patience is how long the first attempt waits for a shard before it decodes from the others.
	patience = 600 * time.Millisecond
	// relocateEvery is how often the leader is asked about a pack of which a shard fails.
	relocateEvery = 5 * time.Second
	// relocateRate and relocateBurst limit that for all packs together, in calls per second. With many
	// packs, most reads would otherwise call the leader while a server is down.
	relocateRate, relocateBurst = 10, 100
	// jobTimeout bounds each request of background work.
	jobTimeout = 20 * time.Second

	cacheSize = 64 << 20
	// entrySize and placeSize estimate the memory of a cached pack without its index, and of each
	// shard.
	entrySize, placeSize = 512, 112
)

// Locate asks the leader where the shards of a pack are now.
type Locate func(context.Context, *packpb.GetPackRequest) (*packpb.Located, error)

// Reader reads packs for the replicas of a chunk server. Its methods may be called from any
// goroutine.
type Reader struct {
	// LeftOut has the rules that a test switches off.
	LeftOut rules.Set

	ctx     context.Context
	network Network
	locate  Locate
	cache   Cache[uint64, *entry]
	loads   singleflight.Group
	work    sync.WaitGroup

	avoided     sync.Map // chunk server -> time.Time until when
	latencies   latencies
	relocations *rate.Limiter
}

// entry is a pack that has been opened.
type entry struct {
	index   *pack.Index
	at      atomic.Pointer[packpb.Located]
	located atomic.Pointer[time.Time] // when the leader was last asked
}

// NewReader returns a reader that works until ctx ends.
func NewReader(ctx context.Context, network Network, locate Locate) *Reader {
	return &Reader{ctx: ctx, network: network, locate: locate, cache: Cache[uint64, *entry]{Limit: cacheSize},
		relocations: rate.NewLimiter(relocateRate, relocateBurst)}
}

// Wait returns when the reader's goroutines have ended. Its context and all reads must have ended.
func (r *Reader) Wait() { r.work.Wait() }

// Read implements store.Packs. A block counts as lost only if the shards are still where the leader
// says they are, after they have failed.
func (r *Reader) Read(id pack.Identity, span pack.Span, first uint32, codes []uint32, data []byte) error {
	ctx, cancel := context.WithTimeout(r.ctx, readLimit)
	defer cancel()
	asked := slices.Clone(codes)
	e, err := r.open(ctx, id)
	if err == nil {
		err = pack.NewReader(e.index, hurried{r, r.watched(e, patience)}).Read(ctx, span, first, codes, data)
	}
	if err == nil || errors.Is(err, pack.ErrNoLayer) {
		return err
	}
	for at, err := r.find(ctx, id, nil); ; {
		if err != nil {
			return err
		}
		copy(codes, asked)
		if err := r.readRest(ctx, e, at, span, first, codes, data); err != nil || !slices.Contains(codes, chunk.Lost) {
			return err
		}
		before := at
		if at, err = r.find(ctx, id, nil); err == nil && proto.Equal(at, before) {
			return nil
		}
	}
}

// readRest waits for every shard that can help. e is nil if the index could not be read before.
func (r *Reader) readRest(ctx context.Context, e *entry, at *packpb.Located, span pack.Span, first uint32, codes []uint32, data []byte) error {
	set := &Set{Network: r.network, At: at, Timeout: readLimit}
	if e != nil {
		e.at.Store(at)
		return pack.NewReader(e.index, set).ReadRest(ctx, span, first, codes, data)
	}
	index, err := pack.Open(ctx, IdentityOf(at.Pack.Identity), set)
	switch {
	case errors.Is(err, pack.ErrLost) && (span.Lowest == 0 || r.LeftOut.Has(rules.PackIndex)): // an upper layer alone would read as empty
		return pack.AllLost{}.Fill(ctx, span, first, codes, data)
	case err != nil:
		return err
	}
	return r.readRest(ctx, r.remember(at, index), at, span, first, codes, data)
}

// Open returns the index of a pack, and its shards where they are now, for background work. The
// shards are returned even if the index cannot be read.
func (r *Reader) Open(ctx context.Context, id pack.Identity) (*pack.Index, *Set, error) {
	at, err := r.find(ctx, id, nil)
	if err != nil {
		return nil, nil, err
	}
	set := r.Shards(at)
	if e, ok := r.cache.Get(id.ID); ok {
		return e.index, set, nil
	}
	index, err := pack.Open(ctx, id, set)
	return index, set, err
}

// Shards returns the shards at a location, for background work.
func (r *Reader) Shards(at *packpb.Located) *Set {
	return &Set{Network: r.network, At: at, Timeout: jobTimeout, Background: true, Failed: func(number int, err error) {
		if errors.Is(err, errCorrupt) {
			_, _ = r.find(r.ctx, IdentityOf(at.Pack.Identity), []uint32{uint32(number)}) // a scrub would find it too
		}
	}}
}

func (r *Reader) find(ctx context.Context, id pack.Identity, corrupt []uint32) (*packpb.Located, error) {
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	at, err := r.locate(ctx, &packpb.GetPackRequest{Id: id.ID, Corrupt: corrupt})
	if err == nil {
		err = Check(at)
	}
	if err == nil && IdentityOf(at.Pack.Identity) != id {
		err = pack.ErrMismatch
	}
	if err != nil {
		return nil, fmt.Errorf("locate %v: %w", id, err)
	}
	return at, nil
}

// open returns a pack from the cache. Concurrent reads share one attempt to load it.
func (r *Reader) open(ctx context.Context, id pack.Identity) (*entry, error) {
	if e, ok := r.cache.Get(id.ID); ok {
		return e, nil
	}
	e, err, _ := r.loads.Do(strconv.FormatUint(id.ID, 10), func() (any, error) {
		at, err := r.find(ctx, id, nil)
		if err != nil {
			return nil, err
		}
		index, err := pack.Open(ctx, id, hurried{r, &Set{Network: r.network, At: at, Timeout: patience}})
		if err != nil {
			return nil, err
		}
		return r.remember(at, index), nil
	})
	if err != nil {
		return nil, err
	}
	return e.(*entry), nil
}

func (r *Reader) remember(at *packpb.Located, index *pack.Index) *entry {
	e := &entry{index: index}
	e.at.Store(at)
	r.cache.Put(index.ID, e, entrySize+len(at.Addresses)*placeSize+index.MemorySize())
	return e
}

// watched returns the shards of a pack. If one fails, the pack is located again in the background,
// because the shard may have been rebuilt elsewhere.
func (r *Reader) watched(e *entry, timeout time.Duration) *Set {
	return &Set{Network: r.network, At: e.at.Load(), Timeout: timeout, Failed: func(number int, err error) {
		if !claimTurn(&e.located, relocateEvery) {
			return
		}
		var corrupt []uint32
		if errors.Is(err, errCorrupt) {
			corrupt = append(corrupt, uint32(number))
		} else if !r.relocations.Allow() {
			return
		}
		r.work.Go(func() {
			if at, err := r.find(r.ctx, e.index.Identity, corrupt); err == nil {
				e.at.Store(at)
			}
		})
	}}
}
