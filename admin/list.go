package admin

import (
	"context"
	"fmt"
	"strings"

	"pstorage/admin/views"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// listPage is how many entries one call lists.
const listPage = 2000

// Filter selects a part of a list. The zero value selects all of it.
type Filter struct {
	Labels []string // as KEY or KEY=VALUE; an entry must have all of them
	Limit  int      // the maximum number of entries; 0: no limit
	After  string   // the name of an entry, or the Next of a Page; the list begins after it
}

// IsZero reports whether the filter selects the whole list.
func (f Filter) IsZero() bool { return len(f.Labels) == 0 && f.Limit == 0 && f.After == "" }

// Page is a part of a list.
type Page[T any] struct {
	Items []T
	// Next is the Filter.After of the next page, which can be empty. It stays valid when entries are
	// deleted. Next is empty at the end of the list.
	Next string
}

// remaining returns how many entries to request from the server, given the number received so far.
func (f Filter) remaining(have int) uint32 {
	if f.Limit == 0 {
		return listPage
	}
	return uint32(min(f.Limit-have, listPage))
}

// labelSelectors validates a filter, and returns its labels for a request.
func labelSelectors(f Filter) (selectors []*metapb.LabelSelector, _ error) {
	if f.Limit < 0 {
		return nil, Errorf(Invalid, "invalid limit %d: must not be negative", f.Limit)
	}
	for _, label := range f.Labels {
		key, value, hasValue := strings.Cut(label, "=")
		if err := fsm.CheckLabels(views.Labels{key: value}); err != nil {
			return nil, invalidLabel(err)
		}
		s := &metapb.LabelSelector{Key: key}
		if hasValue {
			s.Value = &value
		}
		selectors = append(selectors, s)
	}
	return selectors, nil
}

// ListOptions select what ListVolumes returns.
type ListOptions struct {
	Filter
	Recursive   bool // also the contents of subdirectories
	VolumesOnly bool // in a cluster with many small files, only volumes and ploop disks; not with a Filter
	Brief       bool // faster, because Revision, Waiting, Dates and Conditions can be incomplete
	OneReply    bool // as of one moment, and not page by page; fails beyond 50,000 entries; not with a Filter
}

// ListVolumes lists a directory of any size. With an error, it returns the entries before it.
func (c *Client) ListVolumes(ctx context.Context, directory string, o ListOptions) ([]views.Volume, error) {
	page, err := c.VolumePage(ctx, directory, o)
	return page.Items, err
}

// VolumePage is ListVolumes with the position of the next page. Entries are sorted by name, and
// each directory is followed by its contents.
func (c *Client) VolumePage(ctx context.Context, directory string, o ListOptions) (page Page[views.Volume], err error) {
	page.Items = make([]views.Volume, 0, max(0, min(o.Limit, listPage)))
	page.Next, err = c.listFiles(ctx, NamespacePath(directory), o, func(f *metapb.FileInfo) error {
		page.Items = append(page.Items, views.NewVolume(f))
		return nil
	})
	return page, err
}

// eachFile lists a directory page by page.
func (c *Client) eachFile(ctx context.Context, path string, o ListOptions, use func(*metapb.FileInfo) error) error {
	_, err := c.listFiles(ctx, path, o, use)
	return err
}

// listFiles is eachFile. If it stops at the limit, it returns the name after which to continue.
func (c *Client) listFiles(ctx context.Context, path string, o ListOptions, use func(*metapb.FileInfo) error) (next string, _ error) {
	selectors, err := labelSelectors(o.Filter)
	if err != nil {
		return "", err
	}
	after, filtered := "", !o.IsZero()
	if o.After != "" {
		after = NamespacePath(o.After)
	}
	for have := 0; o.Limit == 0 || have < o.Limit; {
		request := &metapb.ListRequest{Path: path, Recursive: o.Recursive, Volumes: o.VolumesOnly && !filtered,
			Limit: o.remaining(have), After: after, Labels: selectors, Brief: o.Brief}
		if o.OneReply && !filtered {
			request.Limit = 0
		}
		reply, err := callMeta(ctx, c, metapb.MetaClient.List, request)
		if err != nil && path == "/" {
			return "", c.Explain("list volumes", err)
		} else if err != nil {
			return "", c.Explain(path, err)
		}
		for _, f := range reply.Files {
			if err := use(f); err != nil {
				return "", err
			}
			have, after = have+1, f.Path
		}
		if reply.Next != "" {
			after = reply.Next
		} else if !reply.More || len(reply.Files) == 0 {
			return "", nil
		}
	}
	return after[1:], nil
}

// SnapshotPage lists the snapshots of a volume, or of all volumes if its name is empty. Volumes are
// in the order of VolumePage, and the snapshots of each are listed oldest first. Snapshots
// that have outlived their volumes come last.
func (c *Client) SnapshotPage(ctx context.Context, volume string, f Filter) (page Page[views.Snapshot], err error) {
	request := &metapb.ListSnapshotsRequest{Path: NamespacePath(volume), All: volume == ""}
	if request.Labels, err = labelSelectors(f); err != nil {
		return page, err
	}
	if request.After, err = c.snapshotPosition(ctx, volume, f.After); err != nil {
		return page, err
	}
	for page.Items = []views.Snapshot{}; f.Limit == 0 || len(page.Items) < f.Limit; {
		request.Limit = f.remaining(len(page.Items))
		reply, err := callMeta(ctx, c, metapb.MetaClient.ListSnapshots, request)
		if err != nil {
			return page, c.explainSnapshot("list snapshots", err)
		}
		page.Items = append(page.Items, views.NewSnapshots(reply.GetSnapshots())...)
		if request.After = reply.GetNext(); request.After == nil {
			return page, nil
		}
	}
	page.Next = request.After.GetPath()[1:] + fmt.Sprintf(positionFormat, request.After.GetFile(), request.After.GetLayer())
	return page, nil
}

// positionFormat follows the volume's name in the Next of a page of snapshots. No snapshot name
// contains a slash.
const positionFormat = "@%d/%d"

// snapshotPosition converts Filter.After. In the list of one volume, "VOLUME@" can be omitted.
func (c *Client) snapshotPosition(ctx context.Context, volume, after string) (*metapb.SnapshotPosition, error) {
	at := strings.LastIndexByte(after, '@')
	switch p := (&metapb.SnapshotPosition{}); {
	case after == "":
		return nil, nil
	case at >= 0:
		if _, err := fmt.Sscanf(after[at:], positionFormat, &p.File, &p.Layer); err == nil {
			p.Path = NamespacePath(after[:at])
			return p, nil
		}
	case volume != "":
		after = volume + "@" + after
	}
	s, err := c.findSnapshot(ctx, after)
	if err != nil {
		return nil, err
	}
	if listed := NamespacePath(volume); s.GetPath() != listed && !strings.HasPrefix(s.GetPath(), strings.TrimSuffix(listed, "/")+"/") {
		return nil, Errorf(Invalid, "%s is not a snapshot of %s", after, volume)
	}
	return &metapb.SnapshotPosition{Path: s.GetPath(), File: s.GetFile(), Layer: s.GetLayer()}, nil
}
