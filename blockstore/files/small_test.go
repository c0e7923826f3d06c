package files

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"pstorage/meta/metapb"
)

// lateMeta has one small file, whose content is its revision. Another host changes the file while
// each reply is under way.
type lateMeta struct {
	Meta
	revision byte
}

func (m *lateMeta) OpenInode(context.Context, *metapb.OpenInodeRequest, ...grpc.CallOption) (*metapb.OpenInodeReply, error) {
	rep := &metapb.OpenInodeReply{Inode: &metapb.Inode{Small: true, Revision: uint64(m.revision)}, Content: []byte{m.revision}}
	m.revision++
	time.Sleep(2 * smallAge)
	return rep, nil
}

func (*lateMeta) RenewOpens(context.Context, *metapb.RenewOpensRequest, ...grpc.CallOption) (*metapb.RenewOpensReply, error) {
	return nil, nil
}

func TestALateReplyServesOnlyTheReadThatAskedForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		meta := &lateMeta{revision: 1}
		c := NewClient(Config{Meta: meta})
		defer c.end()
		f, err := c.OpenForReading(t.Context(), 2)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			got, want := []byte{0}, meta.revision
			if _, err := f.ReadAt(t.Context(), got, 0); err != nil || got[0] != want {
				t.Errorf("read revision %d, %v; want %d", got[0], err, want)
			}
		}
	})
}
