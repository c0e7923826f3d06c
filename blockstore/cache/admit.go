package cache

import "time"

const (
	// bootTime is for how long after a volume was opened its reads go to the boot area.
	bootTime = 2 * time.Minute
	// maxBootSlots is how many slots of the boot area one opening may take: 512 MiB.
	maxBootSlots = 8192
	// sequentialRun is after how many bytes a stream of reads is passed by.
	sequentialRun = 4 << 20
	// A read continues a stream if it is at most reorder times its length away, and at most maxGap
	// bytes: front ends do not keep the order of requests that are in flight together.
	reorder = 16
	maxGap  = 2 << 20
)

// bootSlots returns how many slots of the boot area one opening may take, so that several volumes
// fit.
func bootSlots(all uint32) int { return min(int(all+3)/4, maxBootSlots) }

// Admission is the cache's decision about a read that it has missed. The zero value admits nothing.
type Admission struct {
	generation uint64
	boot       bool
}

// Wanted reports whether the cache wants the data of the read (Volume.Fill).
func (a Admission) Wanted() bool { return a.generation != 0 }

// admit decides about a read that has missed and is not sequential. Cache.mu is held.
func (v *Volume) admit(offset, length int64) Admission {
	g, again := v.generation, false
	for unit, touched := range units(offset, length) {
		again = v.c.missed.note(key{g.number, unit}, touched) || again
	}
	boot := v.bootSlots > 0 && time.Now().Before(v.bootUntil)
	if !again && !boot {
		return Admission{}
	}
	return Admission{generation: g.number, boot: boot}
}

// missed remembers which blocks were missed lately, in about as many units as the cache has slots.
// When the newer half is full, the older one is forgotten.
type missed struct {
	newer, older map[key]blocks
	half         int
}

func newMissed(slots int) missed { return missed{newer: map[key]blocks{}, half: slots / 2} }

// note records a miss, and reports whether one of its blocks was missed before.
func (m *missed) note(k key, touched blocks) (again bool) {
	before := m.newer[k] | m.older[k]
	m.newer[k] = before | touched
	if len(m.newer) >= m.half {
		m.newer, m.older = map[key]blocks{}, m.newer
	}
	return before&touched != 0
}

// stream is a run of reads that follow each other, more or less in order.
type stream struct{ from, to, bytes int64 }

// streams are the latest streams of a volume, the one that was last continued first.
type streams [8]stream

// sequential records a read, and reports whether it continues a long stream.
func (all *streams) sequential(offset, length int64) bool {
	at, now := len(all)-1, stream{offset, offset + length, length}
	for i, s := range all {
		if gap := max(offset-s.to, s.to-offset); s.bytes == 0 || gap > min(reorder*length, maxGap) {
			continue
		}
		longer := stream{min(s.from, now.from), max(s.to, now.to), s.bytes + length}
		if at = i; longer.bytes <= longer.to-longer.from { // else something is read again, and a new stream begins
			now = longer
		}
		break
	}
	copy(all[1:at+1], all[:at])
	all[0] = now
	return now.bytes > sequentialRun
}
