package sim

import (
	"context"
	"testing"

	"pstorage/meta/scrubpb"
)

func TestACloneNeedNotWaitForTheCachedWritesOfItsParent(t *testing.T) {
	for name, command := range map[string]bool{"by itself": false, "with the command": true} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withPacks(func(s packStage) {
				s.configure(map[string]string{"mds.wd.offline_tout": "1h"})
				a := s.open(s.v, nil)
				a.does(a.writes(0, few...))
				sn, err := s.takeSnapshot(s.v)
				s.need(err)
				s.need(s.readSnapshot(sn, ""))
				s.need(s.clone(sn))
				clone := s.volumes[len(s.volumes)-1]
				a.does(a.writes(0, few...))
				absent := s.cutWithout(a, 1, true)
				if command {
					s.until("the others are up", func() bool { return s.isUp(s.members(s.v, 0)[0]) && s.isUp(s.members(s.v, 0)[1]) })
					s.continueCrashed(clone.path)
				}
				b := s.open(clone, nil)
				before := b.successes.Load()
				b.starts(b.reads(0, few[0]))
				s.within(pauseLimit, "the clone reads", func() bool { return b.successes.Load() > before })
				s.need(absent[0].back())
			}))
		})
	}
}

func (s *stage) continueCrashed(path string) {
	admin, err := s.metaClient("admin")
	s.need(err)
	defer admin.Close()
	reply, err := scrubpb.NewScrubsClient(admin).AcknowledgeLoss(context.Background(), &scrubpb.Selection{Path: path, ContinueCrashed: true})
	if s.need(err); reply.ContinuedChunks == 0 {
		s.wrong("the command has continued no chunk of %s", path)
	}
}
