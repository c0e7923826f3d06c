package trash

import (
	"sync/atomic"
	"time"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/fsm"
)

const (
	sampleInterval = time.Second
	// growthSamples is how many intervals the collector looks back, and so ahead. That is enough for
	// several rounds.
	growthSamples = 10
)

// usage is a number of bytes for each server, and for the license.
type usage struct {
	servers map[uint32]uint64
	license uint64
}

// meter measures how much was written lately. Deletions do not offset that, since they may not
// continue.
type meter struct {
	sampled time.Duration
	last    *usage
	steps   []usage // the growth in each of the last intervals
	sum     atomic.Pointer[usage]
}

func (m *meter) isDue(now time.Duration) bool {
	return m.last == nil || now-m.sampled >= sampleInterval
}

func (m *meter) sample(v *fsm.View, fleet balance.Fleet, now time.Duration) {
	used := &usage{map[uint32]uint64{}, v.ChunkBytes()}
	for id, s := range fleet {
		if s.Used > 0 { // it has reported
			used.servers[id] = s.Used
		}
	}
	if m.last != nil {
		m.steps = append(m.steps[max(len(m.steps)+1-growthSamples, 0):], used.since(m.last))
	}
	sum := &usage{servers: map[uint32]uint64{}}
	for _, step := range m.steps {
		sum.license += step.license
		for id, bytes := range step.servers {
			sum.servers[id] += bytes
		}
	}
	sum.shareDisks(fleet)
	m.sampled, m.last = now, used
	m.sum.Store(sum)
}

// recent returns the growth over the last growthSamples intervals.
func (m *meter) recent() usage {
	if sum := m.sum.Load(); sum != nil {
		return *sum
	}
	return usage{}
}

func (u *usage) since(before *usage) usage {
	growth := usage{map[uint32]uint64{}, u.license - min(u.license, before.license)}
	for id, bytes := range u.servers {
		if was, known := before.servers[id]; known && bytes > was {
			growth.servers[id] = bytes - was
		}
	}
	return growth
}

// shareDisks gives the servers on one file system the sum of their bytes.
func (u *usage) shareDisks(fleet balance.Fleet) {
	onDisk := map[uint64]uint64{}
	for id, s := range fleet {
		onDisk[s.Disk] += u.servers[id]
	}
	for id, s := range fleet {
		if s.Disk != 0 {
			u.servers[id] = onDisk[s.Disk]
		}
	}
}
