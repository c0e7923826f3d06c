package sim

import (
	"context"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/scrubpb"
)

// scrubInterval is how often a scrub of the whole cluster is requested, and its findings are read.
const scrubInterval = 500 * time.Millisecond

// scrubContinuously scrubs until the workload ends. No fault may make replicas seem to diverge.
func (s *Sim) scrubContinuously() {
	admin, err := s.metaClient("admin")
	if err != nil {
		s.wrong("the scrubber cannot connect: %v", err)
		return
	}
	defer admin.Close()
	for !s.stopping() && !s.hasFound() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		if _, err := scrubpb.NewScrubsClient(admin).StartScrub(ctx, &scrubpb.Selection{}); err != nil {
			s.trace.logf("scrubber", "%v", err)
		}
		cancel()
		s.pause(scrubInterval)
		s.wantNoDivergence()
	}
}

func (s *Sim) wantNoDivergence() {
	s.view(func(v *fsm.View) {
		for d := range v.Divergences {
			s.wrong("a scrub reports diverged replicas: %v", d)
		}
	})
}
