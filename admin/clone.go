package admin

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/meta/metapb"
	"pstorage/meta/retry"
)

const (
	// clonesAtOnce is how many clones are requested at a time. The metadata servers commit them
	// together.
	clonesAtOnce = 32
	// flattenInterval is how often Flatten polls the volume.
	flattenInterval = time.Second
	// flattenPolls is after how many polls Flatten checks that a client still copies the data.
	flattenPolls = 10
)

// Clone creates volumes that begin as a snapshot. If one fails, the others are still created, and
// are returned with the error.
func (c *Client) Clone(ctx context.Context, snapshot string, names []string, attributes attr.Values) (clones []views.Volume, err error) {
	paths, err := volumePaths(names)
	if err != nil {
		return nil, err
	}
	own, err := c.protoAttributes(ctx, attributes)
	if err != nil {
		return nil, err
	}
	s, err := c.Snapshot(ctx, snapshot)
	if err != nil {
		return nil, err
	}
	files, errs := make([]*metapb.FileInfo, len(paths)), make([]error, len(paths))
	var g errgroup.Group
	g.SetLimit(clonesAtOnce)
	for i, path := range paths {
		g.Go(func() (err error) {
			request := &metapb.CloneRequest{Path: "/" + s.Volume, Snapshot: s.UUID, NewPath: path, Attributes: own}
			files[i], err = callMeta(ctx, c, metapb.MetaClient.Clone, request)
			errs[i] = c.explainSnapshot("clone "+s.At(), err)
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs
	for i, file := range files {
		if errs[i] == nil {
			clones = append(clones, views.NewVolume(file))
		}
	}
	return clones, errors.Join(errs...)
}

// FlattenProgress says how far a clone has been copied.
type FlattenProgress struct {
	Volume    string
	Chunks    uint64 // that the volume has
	Remaining uint64 // an upper bound of the chunks still to copy
}

// FlattenOptions are the options of Flatten.
type FlattenOptions struct {
	Progress func(FlattenProgress) // called for each change; may be nil
}

// Flatten copies into a clone what it still reads from its snapshot, and waits until it is
// independent. The client that has the volume open copies the data; if there is none, this one
// does.
func (c *Client) Flatten(ctx context.Context, volume string, o FlattenOptions) (views.Volume, error) {
	path, err := volumePath(volume)
	if err != nil {
		return views.Volume{}, err
	}
	h := holder{c: c}
	defer h.release() // flushes the copied data; the volume still reads the rest from its snapshot
	var reported FlattenProgress
	for poll := 0; ; poll++ {
		if poll%flattenPolls == 0 {
			if err := h.startFlatten(ctx, path); err != nil {
				return views.Volume{}, err
			}
		}
		f, err := c.lookup(ctx, path)
		if err != nil || f.GetParent() == nil {
			return views.NewVolume(f), c.Explain("flatten "+path[1:], err)
		}
		if !f.GetFlattening() {
			return views.Volume{}, Errorf(Refused, "flattening of %s was canceled", path[1:])
		}
		if now := flattenProgress(f); now != reported && o.Progress != nil {
			reported = now
			o.Progress(now)
		}
		if err := retry.Sleep(ctx, flattenInterval); err != nil {
			return views.Volume{}, err
		}
	}
}

func (h *holder) startFlatten(ctx context.Context, path string) error {
	err := h.do(ctx, func() error {
		_, err := callMeta(ctx, h.c, metapb.MetaClient.Flatten, &metapb.FlattenRequest{Path: path})
		return err
	})
	if errors.Is(err, errContended) {
		return Errorf(Unavailable, "cannot flatten %s: %w", path[1:], err)
	}
	return h.c.Explain("flatten "+path[1:], err)
}

func flattenProgress(f *metapb.FileInfo) FlattenProgress {
	var total uint64
	if size := f.GetEffective().GetChunkSize(); size > 0 {
		total = (min(f.GetSize(), f.GetParent().GetSize()) + size - 1) / size
	}
	return FlattenProgress{views.NewVolume(f).Name, f.GetChunks(), total - min(total, f.GetChunks())}
}

// CancelFlatten stops the flattening of a volume, which stays a clone.
func (c *Client) CancelFlatten(ctx context.Context, volume string) (views.Volume, error) {
	path, err := volumePath(volume)
	if err != nil {
		return views.Volume{}, err
	}
	file, err := callMeta(ctx, c, metapb.MetaClient.Flatten, &metapb.FlattenRequest{Path: path, Cancel: true})
	return views.NewVolume(file), c.Explain("flatten "+path[1:], err)
}
