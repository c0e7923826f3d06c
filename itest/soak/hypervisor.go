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
	"pstorage/itest/harness/iscsi"
)

const (
	lunVolume     = "datastore"
	sectorBytes   = 512
	lunSectors    = 8 << 20 / sectorBytes
	lunQueueDepth = 8
	// lunTimeout exceeds the time that a write waits in a full cluster.
	lunTimeout  = 25 * time.Second
	lunInterval = 50 * time.Millisecond
)

var errLostWrite = errors.New("the LUN has lost an acknowledged write")

// hypervisor is an iSCSI initiator that behaves like ESXi: it never flushes, and takes every
// acknowledged write for durable. After an error, it moves to the next host and verifies the LUN.
type hypervisor struct {
	site    *site
	rnd     *rand.Rand
	allowed [lunSectors][]uint64 // the last acknowledged write of each sector, and the later attempts
	issued  uint64

	acknowledged atomic.Int64
	lastError    atomic.Pointer[error]
	cancel       context.CancelFunc
	ended        chan struct{}
}

func (v *hypervisor) install(ctx context.Context) error {
	if err := v.site.admin().command("create", lunVolume, "-s", fmt.Sprint(lunSectors*sectorBytes), "--chunk-size", "2M")(ctx); err != nil {
		return err
	}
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
	var s *iscsi.Session
	login, cancel := context.WithTimeout(context.WithoutCancel(ctx), lunTimeout)
	defer cancel()
	err := h.net.Do(func() (err error) {
		s, err = iscsi.Login(login, "127.0.0.1:3260", iscsi.Options{Initiator: "iqn.2014-04.com.pstorage:soak", Target: "iqn.2014-04.com.pstorage:" + lunVolume})
		return err
	})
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
func (v *hypervisor) writeBatch(s *iscsi.Session) error {
	const part = lunSectors / lunQueueDepth
	if err := s.SetDeadline(time.Now().Add(lunTimeout)); err != nil {
		return err
	}
	inFlight := map[uint32][][]uint64{} // by tag
	for i := range lunQueueDepth {
		count := pick(v.rnd, []int{1, 8, 8, 64})
		first := i*part + v.rnd.IntN(part/count)*count
		v.issued++
		sectors := v.allowed[first:][:count]
		for n := range sectors {
			sectors[n] = append(sectors[n], v.issued)
		}
		tag, err := s.Command(1, iscsi.Write16(uint64(first), uint32(count)), sectorsOf(v.issued, count), 0)
		if err != nil {
			return err
		}
		inFlight[tag] = sectors
	}
	for len(inFlight) > 0 {
		reply, err := s.Receive()
		if err != nil {
			return err
		}
		if sectors := inFlight[reply.Tag()]; sectors != nil && reply.Status() == 0 { // a failed write stays an attempt
			for n, writes := range sectors {
				sectors[n] = writes[len(writes)-1:]
			}
			v.acknowledged.Add(1)
		}
		delete(inFlight, reply.Tag())
	}
	return nil
}

func (v *hypervisor) verify(s *iscsi.Session) error {
	const count = 512
	for first := 0; first < lunSectors; first += count {
		if err := s.SetDeadline(time.Now().Add(lunTimeout)); err != nil {
			return err
		}
		data, err := s.DoWhenReady(1, iscsi.Read16(uint64(first), count), nil, count*sectorBytes)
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
			return fmt.Errorf("%s is stuck; its last error: %w", lunVolume, *v.lastError.Load())
		}
		return nil
	})
}

// retire stops the writes, and reports the last verification.
func (v *hypervisor) retire(context.Context) error {
	v.cancel()
	<-v.ended
	log.Printf("%s: %d writes acknowledged without a flush", lunVolume, v.acknowledged.Load())
	return *v.lastError.Load()
}
