package shards

import (
	"context"
	"errors"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
)

// avoidFor is how long first attempts skip a server that has not answered.
const avoidFor = 3 * time.Second

// hurried skips the servers that are slow, or have not answered lately.
type hurried struct {
	reader *Reader
	set    *Set
}

var errAvoided = errors.New("its server is slow, or has not answered lately")

// ReadShard implements pack.Shards.
func (h hurried) ReadShard(ctx context.Context, number int, offset int64, p []byte) error {
	server, scheme := h.server(number), pack.Scheme(h.set.At.Pack.Identity.Scheme())
	if IsSlow(h.reader.latencies.of(server).get(), scheme, h.latency) {
		h.probe(number, offset)
	} else if !h.isAvoided(server) {
		return h.read(ctx, number, offset, p, readParts)
	}
	if h.set.Failed != nil {
		h.set.Failed(number, errAvoided)
	}
	return errAvoided
}

func (h hurried) server(number int) uint32 { return h.set.At.Pack.Shards[number].Server }

func (h hurried) latency(number int) time.Duration {
	if _, failed := h.reader.avoided.Load(h.server(number)); failed || h.set.At.Addresses[number] == "" {
		return Unavailable
	}
	return h.reader.latencies.of(h.server(number)).get()
}

// isAvoided lets one read at a time try a server that has failed, once avoidFor has passed.
func (h hurried) isAvoided(server uint32) bool {
	until, failed := h.reader.avoided.Load(server)
	if !failed {
		return false
	}
	return time.Now().Before(until.(time.Time)) || !h.reader.avoided.CompareAndSwap(server, until, time.Now().Add(patience))
}

func (h hurried) read(ctx context.Context, number int, offset int64, p []byte, parts int64) error {
	server, began := h.server(number), time.Now()
	err := h.set.ReadShard(ctx, number, offset, p)
	h.reader.latencies.of(server).add(time.Since(began), len(p), parts)
	if err != nil && !errors.Is(err, pack.ErrDamaged) {
		h.reader.avoided.Store(server, time.Now().Add(avoidFor))
	} else {
		h.reader.avoided.Delete(server)
	}
	return err
}

// probe measures a slow server in the background, so that no client waits for it.
func (h hurried) probe(number int, offset int64) {
	if claimTurn(&h.reader.latencies.of(h.server(number)).probed, probeInterval) {
		h.reader.work.Go(func() { _ = h.read(h.reader.ctx, number, offset, make([]byte, chunk.BlockSize), probeParts) })
	}
}
