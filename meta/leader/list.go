package leader

import (
	"context"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

const (
	// maxList is the most entries of one List.
	maxList = 50_000
	// maxSmallListed is the most small files that a cluster may have for them to be listed as volumes.
	maxSmallListed = 1000
)

// List lists a directory.
func (l *Leader) List(_ context.Context, in *metapb.ListRequest) (*metapb.ListReply, error) {
	out := &metapb.ListReply{}
	err := l.View(func(v *fsm.View) (err error) {
		var files []*fsm.File
		switch {
		case in.Volumes && v.SmallFiles() > maxSmallListed:
			files, err = v.ListVolumes(in.Path, in.Recursive, maxList)
		case in.Limit > 0:
			files, out.More, err = v.ListAfter(in.Path, in.Recursive, in.After, int(min(in.Limit, maxList)))
		default:
			files, err = v.List(in.Path, in.Recursive, maxList)
		}
		degraded := l.degradation(v)
		for _, f := range files {
			out.Files = append(out.Files, l.dated(l.infoNow(v, f, degraded[f.ID])))
		}
		return err
	})
	return out, Status(err)
}
