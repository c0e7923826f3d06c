package objects

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"pstorage/internal/retry"
	"pstorage/internal/stall"
)

// The unit of pacing is 1/20 s of traffic, within these bounds.
const minBurst, maxBurst = 1 << 10, 256 << 10

// Limit returns a store whose reads and writes together transfer at most bytesPerSecond. A limit
// of zero or less means no limit. Directories and buckets are paced within each object, so a large
// object does not cause a burst.
func Limit(s Store, bytesPerSecond int64) Store {
	if bytesPerSecond <= 0 {
		return s
	}
	burst := min(max(bytesPerSecond/20, minBurst), maxBurst)
	return &limited{s, rate.NewLimiter(rate.Limit(bytesPerSecond), int(burst))}
}

type limited struct {
	Store
	limiter *rate.Limiter
}

// unwrap returns a store without its limit.
func unwrap(s Store) Store {
	if l, wrapped := s.(*limited); wrapped {
		return l.Store
	}
	return s
}

func (l *limited) Put(ctx context.Context, key string, data []byte) error {
	return l.transfer(ctx, func(ctx context.Context) (int, error) {
		return len(data), l.Store.Put(ctx, key, data)
	})
}

func (l *limited) Get(ctx context.Context, key string) (data []byte, err error) {
	err = l.transfer(ctx, func(ctx context.Context) (int, error) {
		data, err = l.Store.Get(ctx, key)
		return len(data), err
	})
	return data, err
}

func (l *limited) ReadAt(ctx context.Context, key string, p []byte, offset int64) error {
	return l.transfer(ctx, func(ctx context.Context) (int, error) {
		return len(p), l.Store.ReadAt(ctx, key, p, offset)
	})
}

// transfer passes a pacer to the store through the context, where it survives other wrappers.
// Afterwards it waits for the bytes that the store did not pace itself.
func (l *limited) transfer(ctx context.Context, request func(context.Context) (size int, err error)) error {
	p := &pacer{limiter: l.limiter}
	size, err := request(context.WithValue(ctx, pacerKey{}, p))
	if err != nil {
		return err
	}
	return p.wait(ctx, size-int(p.paced.Load()))
}

// pacer applies a bandwidth limit to one request. A nil pacer applies none.
type pacer struct {
	limiter *rate.Limiter
	paced   atomic.Int64
}

type pacerKey struct{}

func pacerOf(ctx context.Context) *pacer {
	p, _ := ctx.Value(pacerKey{}).(*pacer)
	return p
}

// next returns the beginning of buf that may be transferred at once.
func (p *pacer) next(buf []byte) []byte {
	if p == nil {
		return buf
	}
	return buf[:min(len(buf), p.limiter.Burst())]
}

// wait blocks until the limit allows n more bytes.
func (p *pacer) wait(ctx context.Context, n int) error {
	for p != nil && n > 0 {
		step := min(n, p.limiter.Burst())
		// Limiter.WaitN would fail before the context's deadline, with an error of its own.
		if err := retry.Sleep(ctx, p.limiter.ReserveN(time.Now(), step).Delay()); err != nil {
			return err
		}
		stall.Progress(ctx)
		p.paced.Add(int64(step))
		n -= step
	}
	return nil
}

// paced passes buf to transfer in pieces, at the rate that the context's pacer allows.
func paced(ctx context.Context, buf []byte, transfer func(piece []byte, offset int64) (int, error)) error {
	p := pacerOf(ctx)
	for done := 0; done < len(buf); {
		piece := p.next(buf[done:])
		if err := p.wait(ctx, len(piece)); err != nil {
			return err
		}
		if _, err := transfer(piece, int64(done)); err != nil {
			return err
		}
		done += len(piece)
	}
	return nil
}
