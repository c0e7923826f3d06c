package cs

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/meta/metapb"
)

// gatedStore waits for a token before each change of replicas.
type gatedStore struct {
	*store.Store
	gate chan struct{}
}

func (g gatedStore) BumpAll(bumps []store.Bump) []error {
	<-g.gate
	return g.Store.BumpAll(bumps)
}

func (g gatedStore) Prepare(list []store.Preparation) []error {
	<-g.gate
	return g.Store.Prepare(list)
}

func (g gatedStore) Promote(id chunk.ID, version uint64) error {
	<-g.gate
	return g.Store.Promote(id, version)
}

func (g gatedStore) Remove(ids []chunk.ID) error {
	<-g.gate
	return g.Store.Remove(ids)
}

func TestProgressIsReportedOnlyForCompletedSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mds, dir, gate := newFakeMDS(t), t.TempDir(), make(chan struct{})
		if _, err := Create(t.Context(), CreateOptions{Dir: dir, Host: "h1", Meta: fakeRegistry{cluster: "pcs1", id: 1025}}); err != nil {
			t.Fatal(err)
		}
		s, err := Start(t.Context(), Config{Dir: dir, Listener: bufconn.Listen(1), Meta: mds.client, Tune: noReserve,
			Wrap: func(s *store.Store) Engine { return gatedStore{s, gate} }})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		defer close(gate)
		f, _, _ := mds.introduced()
		expect := func(command uint64) {
			t.Helper()
			time.Sleep(3 * progressInterval)
			if len(f.steps) > 0 {
				t.Fatalf("%v while the disk hangs", <-f.steps)
			}
			gate <- struct{}{}
			synctest.Wait()
			if len(f.steps) != 1 {
				t.Fatalf("%d reports, want 1", len(f.steps))
			}
			if m := <-f.steps; m.Id != command {
				t.Fatalf("%v, want the progress of command %d", m, command)
			}
		}
		f.admit(&metapb.Admission{})
		expect(0)
		chunks := []*metapb.ChunkAt{at(testChunk, 1)}
		expect(f.command(prepareCommand(testChunk, 1, false, 1)))
		expect(f.command(&metapb.Command{Command: &metapb.Command_Promote{Promote: &metapb.Promote{Chunks: chunks}}}))
		expect(f.command(&metapb.Command{Command: &metapb.Command_Remove{Remove: &metapb.Remove{Chunks: chunks}}}))
	})
}
