package expected

import "fmt"

// The sizes of requests with Overlaps, in sectors. A chunk server journals small writes, and lets
// large ones bypass the journal. Replaying the journal must not undo a large write.
const (
	maxSmall = 16 << 10 / Sector
	minLarge = 128 << 10 / Sector
	maxLarge = 512 << 10 / Sector
	// maxRecent is the number of writes that later requests aim at.
	maxRecent = 16
)

// pastWrite is an acknowledged write that later requests aim at.
type pastWrite struct {
	request
	sequence int
}

// Overlaps counts acknowledged writes that replaced part of a recent durable write of the other
// size class.
type Overlaps struct{ LargeOverSmall, SmallOverLarge int }

// overlapping returns a large range around a recent small write, or a small range within a recent
// large one.
func (v *Volume) overlapping() request {
	past := v.recent[v.random.IntN(len(v.recent))]
	r := request{count: 1 + v.random.Int64N(maxSmall), first: past.first + v.random.Int64N(past.count)}
	if past.count < minLarge {
		r.count = minLarge + v.random.Int64N(maxLarge-minLarge+1)
		r.first = max(0, r.first-v.random.Int64N(r.count-8))
	}
	if v.random.IntN(4) > 0 { // Most requests consist of whole 4 KiB blocks.
		r.first, r.count = r.first&^7, (r.count+7)&^7
	}
	return r
}

// remember records an acknowledged write, and counts what it has overwritten.
func (v *Volume) remember(r request) {
	for _, past := range v.recent {
		durable := past.fua || past.sequence <= v.durable
		if !durable || past.first >= r.first+r.count || r.first >= past.first+past.count {
			continue
		}
		if r.count >= minLarge && past.count <= maxSmall {
			v.Overlaps.LargeOverSmall++
			break
		}
		if r.count <= maxSmall && past.count >= minLarge {
			v.Overlaps.SmallOverLarge++
			break
		}
	}
	v.recent = append(v.recent, pastWrite{r, v.sequence})
	v.recent = v.recent[max(0, len(v.recent)-maxRecent):]
}

func (o *Overlaps) String() string {
	return fmt.Sprintf("%d large over small, %d small over large", o.LargeOverSmall, o.SmallOverLarge)
}
