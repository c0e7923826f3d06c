package mirror

import (
	"bytes"
	"testing"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/itest/harness/blockdata"
	"pstorage/meta/mirrorpb"
)

// resolveTo changes a block of "db" without a write, by diverging a replica and choosing it.
func (s *site) resolveTo(from, to []byte) {
	ctx, scrubber := s.t.Context(), s.admin.Scrubber()
	s.must(s.servers.Tamper(0, from, to))
	run, err := scrubber.Start(ctx, "db")
	s.must(err)
	_, err = scrubber.Wait(ctx, run.ID, nil)
	s.must(err)
	plan, err := scrubber.PlanResolve(ctx, "db", nil, s.servers.ServerID(0))
	s.must(err)
	s.must(scrubber.Resolve(ctx, plan))
}

func TestARepairAtEitherSiteMakesOneTransferComplete(t *testing.T) {
	for i, name := range []string{"primary", "secondary"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			east, west := pair(newSiteOf(t, "east", 2), newSiteOf(t, "west", 2))
			repaired := []*site{east, west}[i]
			_, err := repaired.admin.SetAttributes(t.Context(), "/", admin.AttributeOptions{Values: attr.Values{"replicas": "2:2"}})
			repaired.must(err)
			id, data := east.createMirror("m", 2*mib, "db"), blockdata.Colliding(1, mib)
			east.write("db", 0, data)
			east.must(east.sync(id))

			repaired.resolveTo(data[:4*kib], blockdata.Colliding(2, 4*kib))
			east.linkLife.Store(512 * kib)
			if east.sync(id) == nil {
				t.Fatal("the transfer was too short to be cut")
			}
			east.linkLife.Store(0)
			east.must(east.sync(id))
			base := west.record(id).Base
			if !bytes.Equal(west.readSnapshot("db", mirrorpb.SnapshotName(base.Id)), east.read("db")) {
				t.Error("the sites differ")
			}
			if sent := east.record(id).Base.Generation; sent != base.Generation {
				t.Errorf("generations %d and %d would make a failback send everything", sent, base.Generation)
			}
			east.wire.Store(0)
			if east.must(east.sync(id)); east.wire.Load() > 256*kib {
				t.Errorf("the following transfer sent %d bytes", east.wire.Load())
			}
		})
	}
}
