package leader_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// A front end keeps a volume open for a while after its last user has left. To remove or switch the
// volume then must succeed.
func TestAVolumeWithoutUsersIsGivenUpToWhoWantsIt(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		a := newHolder(t, c, 'a', "/f")
		one := taken(t, c, 1, "/f")
		began := time.Now()
		_, err := c.Leader().Remove(context.Background(), &metapb.RemoveRequest{Path: "/f"})
		wantCode(t, err, codes.FailedPrecondition)
		if took := time.Since(began); took > 4*time.Second {
			t.Errorf("it took %v to be told that it is in use", took)
		}
		if o := a.ordersSoFar(); !slices.Equal(o[len(o)-1].Release, []uint64{a.File}) {
			t.Errorf("orders %v", o)
		}
		a.mu.Lock()
		a.unused = true
		a.mu.Unlock()
		switchTo(t, c, one, a.File, codes.OK)
		a.stop()
		b := newHolderOf(t, c, 'b', "/f")
		b.mu.Lock()
		b.unused = true
		b.mu.Unlock()
		_, err = c.Leader().Remove(context.Background(), &metapb.RemoveRequest{Path: "/f"})
		wantCode(t, err, codes.OK)
	})
}

// The images of an idle ploop disk are also open as files.
func TestRemovingAnOpenFileAsksItsHolderToGiveItUp(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		a := newHolder(t, c, 'a', "/f")
		defer a.stop()
		_, err := c.Leader().OpenInode(t.Context(), &metapb.OpenInodeRequest{Client: a.ID, State: &metapb.OpenState{Id: a.File, Mode: metapb.OpenState_READ}})
		wantCode(t, err, codes.OK)
		_, err = c.Leader().RemoveName(t.Context(), &metapb.RemoveNameRequest{Folder: fsm.Root, Name: "f", Client: c.Client('b', 1).ID})
		wantCode(t, err, codes.FailedPrecondition)
		if o := a.ordersSoFar(); !slices.ContainsFunc(o, func(o *metapb.Order) bool { return slices.Contains(o.Release, a.File) }) {
			t.Errorf("orders %v", o)
		}
	})
}
