package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/internal/retry"
)

const (
	sectorBytes   = 512
	lunSectors    = 8 << 20 / sectorBytes
	lunQueueDepth = 8
	// lunTimeout exceeds the time that a write waits in a full cluster.
	lunTimeout  = 25 * time.Second
	lunInterval = 50 * time.Millisecond
)

var errLostWrite = errors.New("the LUN has lost an acknowledged write")

// session is a hypervisor's connection to its LUN through one host.
type session interface {
	read(first, count int) ([]byte, error)
	// write has all writes in flight at once, and marks those that are acknowledged.
	write(batch []sectorWrite) error
	Close() error
}

type sectorWrite struct {
	first        int
	data         []byte
	acknowledged bool
}

// hypervisor is an initiator that behaves like ESXi: it never flushes, and takes every acknowledged
// write for durable. After an error, it moves to the next host and verifies the LUN.
type hypervisor struct {
	site    *site
	volume  string
	connect func(context.Context, *host) (session, error)
	rnd     *rand.Rand
	allowed [lunSectors][]uint64 // the last acknowledged write of each sector, and the later attempts
	issued  uint64

	acknowledged atomic.Int64
	lastError    atomic.Pointer[error]
	cancel       context.CancelFunc
	ended        chan struct{}
}

func (v *hypervisor) create(ctx context.Context) error {
	return v.site.admin().command("create", v.volume, "-s", fmt.Sprint(lunSectors*sectorBytes), "--chunk-size", "2M")(ctx)
}

func (v *hypervisor) start(ctx context.Context) error {
	for i := range v.allowed {
		v.allowed[i] = []uint64{0}
	}
	v.lastError.Store(new(error))
	running, cancel := context.WithCancel(context.WithoutCancel(ctx))
	v.cancel, v.ended = cancel, make(chan struct{})
	go func() {
		defer close(v.ended)
		for i := 0; ; i++ {
			err := v.use(running, v.site.hosts[i%len(v.site.hosts)])
			if v.lastError.Store(&err); errors.Is(err, errLostWrite) || retry.Sleep(running, 200*time.Millisecond) != nil {
				return
			}
		}
	}()
	return v.awaitProgress(ctx)
}

// use writes through one host until that fails or the context ends. It verifies the LUN before and
// after.
func (v *hypervisor) use(ctx context.Context, h *host) error {
	login, cancel := context.WithTimeout(context.WithoutCancel(ctx), lunTimeout)
	defer cancel()
	s, err := v.connect(login, h)
	if err != nil {
		return err
	}
	defer s.Close()
	for err = v.verify(s); err == nil; err = v.writeBatch(s) {
		if retry.Sleep(ctx, lunInterval) != nil {
			return v.verify(s)
		}
	}
	return err
}

// sectorsOf returns the data of a write. Write 0 is the zeros of a new volume.
func sectorsOf(write uint64, count int) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, write), count*sectorBytes/8)
}

// writeBatch has one write in flight in each part of the LUN: a sector, a block or 32 KiB.
func (v *hypervisor) writeBatch(s session) error {
	const part = lunSectors / lunQueueDepth
	batch := make([]sectorWrite, lunQueueDepth)
	for i := range batch {
		count := pick(v.rnd, []int{1, 8, 8, 64})
		v.issued++
		batch[i] = sectorWrite{first: i*part + v.rnd.IntN(part/count)*count, data: sectorsOf(v.issued, count)}
		for n := batch[i].first; n < batch[i].first+count; n++ {
			v.allowed[n] = append(v.allowed[n], v.issued)
		}
	}
	err := s.write(batch)
	for _, w := range batch {
		if sectors := v.allowed[w.first:][:len(w.data)/sectorBytes]; w.acknowledged { // a failed write stays an attempt
			for n, writes := range sectors {
				sectors[n] = writes[len(writes)-1:]
			}
			v.acknowledged.Add(1)
		}
	}
	return err
}

func (v *hypervisor) verify(s session) error {
	const count = 512
	for first := 0; first < lunSectors; first += count {
		data, err := s.read(first, count)
		if err != nil {
			return err
		}
		for n, allowed := range v.allowed[first:][:count] {
			sector := data[n*sectorBytes:][:sectorBytes]
			if write := binary.BigEndian.Uint64(sector); !slices.Contains(allowed, write) || !bytes.Equal(sector, sectorsOf(write, 1)) {
				return fmt.Errorf("%w: sector %d has write %d, want one of %v", errLostWrite, first+n, write, allowed)
			}
		}
	}
	return nil
}

// awaitProgress waits for a few writes, which follow the verification after any failover.
func (v *hypervisor) awaitProgress(ctx context.Context) error {
	goal := v.acknowledged.Load() + 2*lunQueueDepth
	return await(ctx, 2*maxPause, func() error {
		if v.acknowledged.Load() < goal {
			return fmt.Errorf("%s is stuck; its last error: %w", v.volume, *v.lastError.Load())
		}
		return nil
	})
}

// retire stops the writes, and reports the last verification.
func (v *hypervisor) retire(context.Context) error {
	v.cancel()
	<-v.ended
	log.Printf("%s: %d writes acknowledged without a flush", v.volume, v.acknowledged.Load())
	return *v.lastError.Load()
}
