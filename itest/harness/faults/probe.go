package faults

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/nbd"
)

const (
	probeBlock = 4096
	// probePause is the pause between two requests.
	probePause = 3 * time.Millisecond
	// probeFresh: one request in so many writes where nothing was written before, which needs the
	// metadata servers.
	probeFresh = 50
	// notable is the shortest wait that the probe records.
	notable = 20 * time.Millisecond
)

// Probe is a user that sends one small request at a time.
type Probe struct {
	client *nbd.Client
	used   int64 // number of blocks that are overwritten again and again
	fresh  int64 // the next block without data
	step   int64 // distance between fresh blocks
	random *rand.Rand
	counts []uint64 // how often each used block was written
	stop   chan struct{}
	done   chan struct{}

	mu       sync.Mutex
	waits    []Wait
	Requests int
	err      error
}

// Wait is a slow request.
type Wait struct {
	What  string
	Began time.Time
	Took  time.Duration
}

func (w Wait) String() string {
	return fmt.Sprintf("%s of %s, begun at %s", seconds(w.Took), w.What, w.Began.Format("15:04:05.000"))
}

// StartProbe starts a probe on a new volume. It fills the first bytes, and sends most requests
// there. Beyond them it writes one block in each chunk.
func StartProbe(uri string, used, chunk int64, seed uint64) (*Probe, error) {
	client, err := nbd.Connect(uri)
	if err != nil {
		return nil, err
	}
	p := &Probe{
		client: client, used: used / probeBlock, fresh: used / probeBlock, step: chunk / probeBlock, random: rand.New(rand.NewPCG(seed, 3)),
		counts: make([]uint64, used/probeBlock), stop: make(chan struct{}), done: make(chan struct{}),
	}
	for i := range p.used {
		if err := p.write(i); err != nil {
			client.Close()
			return nil, fmt.Errorf("probe: %w", err)
		}
	}
	go p.run()
	return p, nil
}

// run sends requests until Stop is called or one fails.
func (p *Probe) run() {
	defer close(p.done)
	for {
		if !retry.Wait(p.stop, probePause) {
			return
		}
		began := time.Now()
		what, err := p.request()
		p.note(Wait{what, began, time.Since(began)}, err)
		if err != nil {
			return
		}
	}
}

func (p *Probe) note(w Wait, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Requests++
	if p.err = err; w.Took >= notable {
		p.waits = append(p.waits, w)
	}
}

func (p *Probe) request() (what string, err error) {
	block := p.random.Int64N(p.used)
	switch dice := p.random.IntN(2 * probeFresh); {
	case dice < 2 && p.fresh < p.client.Size/probeBlock:
		p.fresh += p.step
		return "the first write of a chunk", p.client.Write(content(p.fresh-p.step, 1), (p.fresh-p.step)*probeBlock)
	case dice < probeFresh:
		return "a read", p.read(block)
	}
	return "a write", p.write(block)
}

// content returns what the n-th write of a block writes.
func content(block int64, n uint64) []byte {
	var unit [16]byte
	binary.LittleEndian.PutUint64(unit[:], uint64(block))
	binary.LittleEndian.PutUint64(unit[8:], n)
	data := bytes.Repeat(unit[:], probeBlock/len(unit))
	blockdata.Collide(data)
	return data
}

func (p *Probe) write(block int64) error {
	p.counts[block]++
	return p.client.Write(content(block, p.counts[block]), block*probeBlock)
}

func (p *Probe) read(block int64) error {
	got := make([]byte, probeBlock)
	if err := p.client.Read(got, block*probeBlock); err != nil {
		return err
	}
	if !bytes.Equal(got, content(block, p.counts[block])) {
		return fmt.Errorf("block %d: write %d was acknowledged last, found is write %d of block %d", block, p.counts[block],
			binary.LittleEndian.Uint64(got[8:]), binary.LittleEndian.Uint64(got))
	}
	return nil
}

// Stop ends the probe, reads all of its data once more, and returns the first error.
func (p *Probe) Stop() error {
	close(p.stop)
	<-p.done
	defer p.client.Close()
	for i := int64(0); i < p.used && p.err == nil; i++ {
		p.err = p.read(i)
	}
	if p.err != nil {
		return fmt.Errorf("probe: %w", p.err)
	}
	return nil
}

// Failed reports whether a request has failed.
func (p *Probe) Failed() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Longest returns the longest recorded wait that lies mostly within this time; at least notable.
func (p *Probe) Longest(from, to time.Time) (longest Wait) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.waits {
		if middle := w.Began.Add(w.Took / 2); !middle.Before(from) && middle.Before(to) && w.Took > longest.Took {
			longest = w
		}
	}
	return longest
}
