package leader

import (
	"cmp"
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
		case len(in.Labels) > 0:
			files, out.Next, err = searchVolumes(v, in)
			out.More = out.Next != ""
		case in.Volumes && v.SmallFiles() > maxSmallListed:
			files, err = v.ListVolumes(in.Path, in.Recursive, maxList)
		case in.Limit > 0:
			files, out.More, err = v.ListAfter(in.Path, in.Recursive, in.After, int(min(in.Limit, maxList)))
		default:
			files, err = v.List(in.Path, in.Recursive, maxList)
		}
		degraded := l.monitor.Degradations(v)
		out.Files = make([]*metapb.FileInfo, len(files))
		for i, f := range files {
			if in.Brief {
				out.Files[i] = l.briefNow(v, f, degraded[f.ID])
			} else {
				out.Files[i] = l.dated(l.infoNow(v, f, degraded[f.ID]))
			}
		}
		return err
	})
	return out, Status(err)
}

func searchVolumes(v *fsm.View, in *metapb.ListRequest) (files []*fsm.File, next string, err error) {
	selector, err := selectorIn(in.Labels)
	if err != nil {
		return nil, "", err
	}
	return v.SearchVolumes(fsm.Search{Path: in.Path, Recursive: in.Recursive, Selector: selector, Limit: pageLimit(in.Limit)}, in.After)
}

// searchSnapshots lists one page of snapshots.
func searchSnapshots(v *fsm.View, in *metapb.ListSnapshotsRequest, out *metapb.ListSnapshotsReply) error {
	selector, err := selectorIn(in.Labels)
	if err != nil {
		return err
	}
	search := fsm.Search{Path: in.Path, Recursive: true, Selector: selector, Limit: pageLimit(in.Limit)}
	if in.All {
		search.Path = "/"
	}
	page, err := v.SearchSnapshots(search, fsm.SnapshotPosition{Path: in.After.GetPath(), File: in.After.GetFile(), Layer: in.After.GetLayer()})
	if err != nil {
		return err
	}
	var volume uint64
	var path string
	var current []byte
	for _, s := range page.Snapshots {
		if of := v.VolumeOf(s.File); of != volume {
			volume, path, current = of, v.Path(of), v.Current(of)
		}
		out.Snapshots = append(out.Snapshots, snapshotOut(v, s, path, current))
	}
	if out.Paged = true; page.Next.Path != "" {
		out.Next = &metapb.SnapshotPosition{Path: page.Next.Path, File: page.Next.File, Layer: page.Next.Layer}
	}
	return nil
}

func pageLimit(limit uint32) int { return int(min(cmp.Or(limit, maxList), maxList)) }
