package scrub

import (
	"cmp"
	"fmt"
	"strings"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/scrubpb"
)

// maxListed bounds the diverged chunks in the conditions and in one reply.
const maxListed = 8192

// Conditions reports diverged replicas and overdue scrubs. It is a health.Source.
func Conditions(v *fsm.View, add func(health.Condition)) {
	diverged(v, add)
	overdue(v, add)
}

func diverged(v *fsm.View, add func(health.Condition)) {
	seen, count := map[uint64]bool{}, 0
	for d := range v.Divergences {
		if count++; count > maxListed {
			return
		}
		volume := v.VolumeOf(d.Chunk.File)
		if seen[volume] {
			continue
		}
		seen[volume] = true
		block := d.GetUnsaved()
		if len(d.Blocks) > 0 {
			block = d.Blocks[0].Number
		}
		add(health.Condition{Code: catalog.ReplicasDiverged, Kind: health.Volume, Object: strings.TrimPrefix(v.Path(volume), "/"),
			What: fmt.Sprintf("{has|have} replicas that diverged, starting at offset %d. Reads may return outdated data",
				chunkOffset(v, d.Chunk)+uint64(block)*scrubpb.BlockSize)})
	}
}

func chunkOffset(v *fsm.View, c *scrubpb.Chunk) uint64 {
	return uint64(c.Index) * v.Node(c.File).GetChunkSize()
}

func overdue(v *fsm.View, add func(health.Condition)) {
	state := v.ScrubState()
	upgrading := state.Uncompared && state.FirstStarted == 0
	if upgrading || countChunks(v) == 0 || since(v, cmp.Or(state.Completed, state.FirstStarted)) <= period {
		return
	}
	c := health.Condition{Code: catalog.ScrubOverdue,
		What: "scrubbing is overdue: no scrub has checked all data in the last " + english.Count(int(period/day), "day")}
	if config.Parse(v.Config()).VerifyChunks == 0 {
		c.Advice = `run "pstorage scrub", or enable automatic scrubs with mds.wd.verify_chunks`
	}
	add(c)
}
