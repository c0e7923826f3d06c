package csi

import (
	"context"
	"os"
	"testing"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"

	"pstorage/admin/csi/datapath"
)

// withoutOverlays is a data path from before overlays.
type withoutOverlays struct{ DataPath }

func (o withoutOverlays) Map(ctx context.Context, r datapath.Request) (datapath.Device, error) {
	r.Overlay = false
	return o.DataPath.Map(ctx, r)
}

func TestReadersSeeTheFilesThatAreOnlyInTheJournal(t *testing.T) {
	for _, f := range fileSystems {
		t.Run(f.name, func(t *testing.T) {
			long(t)
			needDevices(t, "mkfs.xfs")
			s, asReader := newSite(t, 1), mounted(f.name, multiReader)
			a, b, old := s.worker("a", s.NewClient(nil)), s.worker("b", s.NewClient(nil)), s.worker("old", s.NewClient(nil))
			old.config.DataPath = withoutOverlays{old.config.DataPath}
			old.restart()
			writer := a.claim(s.create("v", f.minimumSize, nil), mounted(f.name, singleWriter)).start()
			check(writer.put(writer.path, 1))
			restored := s.create("restored", 0, fromSnapshot(s.snapshot("s", writer.id)))
			wantStatus(t, old.claim(restored, asReader).stage(), codes.FailedPrecondition, "upgrade the data path")

			readers := []*claim{a.claim(restored, asReader), b.claim(restored, asReader)}
			var staging errgroup.Group
			for _, reader := range readers {
				staging.Go(reader.stage)
			}
			check(staging.Wait())
			for _, reader := range readers {
				if reader.start().want(1); os.Remove(reader.file(reader.staging)) == nil || reader.health() != "" {
					t.Errorf("a reader can write, or has problems: %q", reader.health())
				}
				reader.stop()
			}
			if allocated := ok(s.Admin.VolumeByUUID(s.ctx, restored)).Allocated; allocated > 0 {
				t.Errorf("the readers have allocated %d bytes", allocated)
			}

			writer.stop() // leaves nothing to replay
			old.claim(writer.id, asReader).start().want(1)
		})
	}
}
