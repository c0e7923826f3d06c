package admin

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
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

// CloneOptions describe new clones.
type CloneOptions struct {
	Size       uint64      // in bytes, at least that of the source; 0: that of the source
	Attributes attr.Values // the others are inherited from the clone's directory
	Labels     views.Labels
	UUID       string // of a single clone; see VolumeOptions
	// RequireSpace refuses all clones if CheckPlacement refuses one.
	RequireSpace bool
	// AcceptWeaker allows an encoding that survives fewer failures than the replicas do.
	AcceptWeaker bool
}

// Clone is CreateClones with attributes as the only option.
func (c *Client) Clone(ctx context.Context, source string, names []string, attributes attr.Values) ([]views.Volume, error) {
	return c.CreateClones(ctx, source, names, CloneOptions{Attributes: attributes})
}

// CreateClones creates volumes that begin as a snapshot, or as a volume at one moment during the
// call. That volume can be in use. If one clone fails, the others are still created, and are
// returned with the error.
func (c *Client) CreateClones(ctx context.Context, source string, names []string, o CloneOptions) (clones []views.Volume, err error) {
	requests, err := c.cloneRequests(ctx, names, o)
	if err != nil {
		return nil, err
	}
	path, snapshot, err := c.cloneSource(ctx, source, o.UUID != "" || hasKey(ctx))
	if err != nil {
		return nil, err
	}
	files, errs := make([]*metapb.FileInfo, len(requests)), make([]error, len(requests))
	var g errgroup.Group
	g.SetLimit(clonesAtOnce)
	for i, request := range requests {
		if request.Path, request.Snapshot = path, snapshot; snapshot != "" {
			g.Go(func() error { files[i], errs[i] = callMeta(ctx, c, metapb.MetaClient.Clone, request); return nil })
			continue
		}
		if files[i], errs[i] = c.cloneVolume(ctx, request); files[i].GetParent() != nil {
			path, snapshot = "", views.UUIDText(files[i].GetParent().GetSnapshot()) // the other clones share its hidden snapshot
		} else if status.Code(errs[i]) != codes.AlreadyExists {
			break // the others would fail for the same reason
		}
	}
	_ = g.Wait() // the errors are in errs
	for i, file := range files {
		if errs[i] = cmp.Or(asWeaker(errs[i]), c.explainSnapshot("clone "+source, errs[i])); errs[i] == nil && file != nil {
			clones = append(clones, views.NewVolume(file))
		}
	}
	return clones, errors.Join(errs...)
}

// cloneRequests validates the options, and returns a request without a source for each name.
func (c *Client) cloneRequests(ctx context.Context, names []string, o CloneOptions) (requests []*metapb.CloneRequest, _ error) {
	paths, err := volumePaths(names)
	if err != nil {
		return nil, err
	}
	if o.UUID != "" && len(paths) > 1 {
		return nil, Errorf(Invalid, "a UUID identifies a single volume, but %d would be created", len(paths))
	}
	if o.Size != 0 {
		if err := checkVolumeSize(o.Size); err != nil {
			return nil, err
		}
	}
	own, err := c.protoAttributes(ctx, o.Attributes)
	if err != nil {
		return nil, err
	}
	id, err := chosenUUID(o.UUID)
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		if o.RequireSpace {
			if err := c.requireSpace(ctx, path[1:], o.Attributes); err != nil {
				return nil, err
			}
		}
		requests = append(requests, &metapb.CloneRequest{NewPath: path, Attributes: own, Size: o.Size, Labels: o.Labels, Uuid: id,
			Check: encodingCheck(o.AcceptWeaker)})
	}
	return requests, checkLabels(o.Labels)
}

// cloneSource returns the source as a request names it. The snapshot is empty for a volume. A
// repeatable request names the snapshot as the caller does, since it must stay the same even after
// the snapshot is deleted.
func (c *Client) cloneSource(ctx context.Context, source string, repeatable bool) (path, snapshot string, _ error) {
	s, path, err := c.snapshotOrVolume(ctx, source)
	switch {
	case repeatable && (s != nil || CodeOf(err) == NotFound):
		return splitSnapshotName(source)
	case err != nil:
		return "", "", err
	case s != nil:
		return s.GetPath(), views.UUIDText(s.GetId()), nil
	}
	return path, "", nil
}

// cloneVolume clones the present data of a volume. The UUID lets the leader recognize a repeat.
func (c *Client) cloneVolume(ctx context.Context, request *metapb.CloneRequest) (*metapb.FileInfo, error) {
	if request.Uuid == nil {
		request.Uuid = new(NewUUID(ctx, "clone "+request.NewPath))[:]
	}
	file, err := callHolding(ctx, c, metapb.MetaClient.CloneVolume, request)
	if errors.Is(err, errContended) {
		return nil, Errorf(Unavailable, "cannot clone %s: %w", request.Path[1:], err)
	}
	return file, err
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

	wanted func() // as in holder
}

// Flatten copies into a clone what it still reads from its snapshot, and waits until it is
// independent. The client that has the volume open copies the data; if there is none, this one
// does, until another client needs the volume. If the clone's only snapshots are those of backups
// or mirrors, it deletes them first.
func (c *Client) Flatten(ctx context.Context, volume string, o FlattenOptions) (views.Volume, error) {
	path, err := volumePath(volume)
	if err != nil {
		return views.Volume{}, err
	}
	spaceCheck{c}.warn(ctx, "flattening "+path[1:], &metapb.SpaceDemand{Volume: volumeQuery(path), Flatten: true})
	var wanted atomic.Bool
	h := holder{c: c, wanted: o.wanted}
	if h.wanted == nil {
		h.wanted = func() { wanted.Store(true) }
	}
	defer h.release() // flushes the copied data; the volume still reads the rest from its snapshot
	var reported FlattenProgress
	warned := false
	for poll := 0; ; poll++ {
		if wanted.Load() {
			if err := h.release(); err != nil {
				c.notify(Warning, "%v", err)
			}
			wanted.Store(false)
			poll = 1 // the other client has until the next check to open the volume, and then continues the copying
		}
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
		now := flattenProgress(f)
		if now != reported && o.Progress != nil {
			o.Progress(now)
		}
		if now == reported && !warned {
			warned = spaceCheck{c}.warnOfPausedFlattening(ctx, "flatten "+path[1:])
		}
		reported = now
		if err := retry.Sleep(ctx, flattenInterval); err != nil {
			return views.Volume{}, err
		}
	}
}

func (h *holder) startFlatten(ctx context.Context, path string) error {
	err := h.c.withoutSystemSnapshots(ctx, path, func() error {
		return h.do(ctx, func() error {
			_, err := callMeta(ctx, h.c, metapb.MetaClient.Flatten, &metapb.FlattenRequest{Path: path})
			return err
		})
	})
	if errors.Is(err, errContended) {
		return Errorf(Unavailable, "cannot flatten %s: %w", path[1:], err)
	}
	return h.c.explainFlatten(ctx, path, err)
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
