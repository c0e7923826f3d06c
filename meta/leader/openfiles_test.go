package leader_test

import (
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func TestAnOpenThatWaitsForARemovalDoesNotFollowTheFileIntoTheTrash(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		l, ctx := c.Leader(), t.Context()
		_, err := l.SetAttributes(ctx, &metapb.SetAttributesRequest{Path: "/", Attributes: &metapb.Attributes{Trash: 3600}})
		wantCode(t, err, codes.OK)
		v := c.Client('a', 1).Open("/f")
		removed, opened := make(chan error, 1), make(chan error, 1)
		go func() { // waits for the holder
			_, err := l.RemoveName(ctx, &metapb.RemoveNameRequest{Folder: fsm.Root, Name: "f", Client: c.Client('b', 1).ID})
			removed <- err
		}()
		synctest.Wait()
		go func() {
			_, err := l.OpenInode(ctx, &metapb.OpenInodeRequest{Client: c.Client('c', 1).ID,
				State: &metapb.OpenState{Id: v.File, Mode: metapb.OpenState_READ}})
			opened <- err
		}()
		synctest.Wait()
		_, err = l.CloseFile(ctx, &metapb.CloseFileRequest{File: v.File, Epoch: v.Epoch, Client: v.ID, Clean: true})
		wantCode(t, err, codes.OK)
		wantCode(t, <-removed, codes.OK)
		wantCode(t, <-opened, codes.NotFound)
	})
}

func TestOnlyItsHolderOpensAnUnlinkedFile(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		_, err := c.Leader().RemoveName(t.Context(), &metapb.RemoveNameRequest{Folder: fsm.Root, Name: "f", Client: v.ID})
		wantCode(t, err, codes.OK)
		for client, want := range map[byte]codes.Code{'a': codes.OK, 'b': codes.NotFound} {
			_, err := c.Leader().OpenInode(t.Context(), &metapb.OpenInodeRequest{Client: c.Client(client, 1).ID,
				State: &metapb.OpenState{Id: v.File, Mode: metapb.OpenState_READ}})
			wantCode(t, err, want)
		}
	})
}
