package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// A snapshot is requested up to flushTries times within flushTimeout, while the clients are not
// ready or are still flushing earlier writes. Each try takes up to five seconds.
const (
	flushTries   = 12
	flushTimeout = time.Minute
)

// GroupLabel has the UUID of the group to which a snapshot belongs. The REST API and the CSI driver
// both store it, so it is part of the format.
const GroupLabel = "pstorage.io/group"

// SnapshotOptions describe new snapshots.
type SnapshotOptions struct {
	Name, Description string
	UUID              string // of a single snapshot; empty: a random one
	Protected         bool
	Labels            views.Labels
}

// snapshotID parses a snapshot's UUID, or creates one.
func snapshotID(text string) ([]byte, error) {
	if text == "" {
		id := uuid.New()
		return id[:], nil
	}
	id, ok := fsm.ParseSnapshotID(text)
	if !ok {
		return nil, Errorf(Invalid, "invalid UUID %q; generate one with uuidgen", text)
	}
	return id, nil
}

// TakeSnapshots takes snapshots of volumes, in use or idle, at the same moment. A name that ends
// with a slash stands for all volumes below that directory.
func (c *Client) TakeSnapshots(ctx context.Context, volumes []string, o SnapshotOptions) ([]views.Snapshot, error) {
	paths, err := c.groupPaths(ctx, volumes)
	if err != nil {
		return nil, err
	}
	if o.UUID != "" && len(paths) > 1 {
		return nil, Errorf(Invalid, "a UUID identifies a single snapshot, but %d would be created", len(paths))
	}
	if err := checkLabels(o.Labels); err != nil {
		return nil, err
	}
	request := &metapb.SnapshotRequest{Paths: paths, Name: o.Name, Description: o.Description, Protected: o.Protected, Labels: o.Labels,
		ChosenIds: o.UUID != ""}
	for _, path := range paths {
		id, err := snapshotID(cmp.Or(o.UUID, NewUUID(ctx, "snapshot "+path+"@"+o.Name).String()))
		if err != nil {
			return nil, err
		}
		request.Ids = append(request.Ids, id)
	}
	taken, err := c.takeSnapshots(ctx, request)
	return views.NewSnapshots(taken), err
}

// groupPaths returns the paths of volumes, each once.
func (c *Client) groupPaths(ctx context.Context, names []string) (paths []string, err error) {
	add := func(path string) {
		if !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	for _, name := range names {
		path, err := volumePath(name)
		if err != nil {
			return nil, err
		}
		if !strings.HasSuffix(name, "/") {
			add(path)
			continue
		}
		reply, err := callMeta(ctx, c, metapb.MetaClient.List, &metapb.ListRequest{Path: path, Recursive: true})
		if err != nil {
			return nil, c.Explain("list "+path[1:], err)
		}
		volumes := slices.DeleteFunc(reply.GetFiles(), (*metapb.FileInfo).GetDirectory)
		if len(volumes) == 0 {
			return nil, Errorf(NotFound, "directory %s contains no volumes", path[1:])
		}
		for _, f := range volumes {
			add(f.GetPath())
		}
	}
	return paths, nil
}

// takeSnapshots opens the idle volumes of a request. The clients of the others hold back their
// writes meanwhile.
func (c *Client) takeSnapshots(ctx context.Context, request *metapb.SnapshotRequest) ([]*metapb.Snapshot, error) {
	reply, err := callHolding(ctx, c, metapb.MetaClient.Snapshot, request)
	if errors.Is(err, errContended) {
		return nil, Errorf(Unavailable, "cannot create the snapshot: %w", err)
	}
	if errors.Is(err, fsm.ErrNotReconciled) {
		names := views.Map(request.Paths, func(path string) string { return strings.TrimPrefix(path, "/") })
		return nil, reword(err, Unavailable, `cannot create a snapshot of %s: some chunks are still being recovered; run "pstorage stat" for details`,
			english.Names("volume", names, len(names)))
	}
	return reply.GetSnapshots(), c.explainSnapshot("create snapshot", err)
}

// callHolding sends a request that takes snapshots. It opens idle volumes if the leader asks for
// that.
func callHolding[R, T any](ctx context.Context, c *Client, method rpc[metapb.MetaClient, R, T], request R) (reply T, err error) {
	h := holder{c: c}
	err = h.do(ctx, func() (err error) {
		reply, err = callUntilReady(ctx, c, method, request)
		return err
	})
	if closeErr := h.release(); closeErr != nil && err == nil {
		c.notify(Warning, "%v", closeErr) // the snapshot was taken nevertheless
	}
	return reply, err
}

// callUntilReady repeats a request that takes snapshots until the volumes' clients are ready.
func callUntilReady[R, T any](ctx context.Context, c *Client, method rpc[metapb.MetaClient, R, T], request R) (T, error) {
	for try, began := 1, time.Now(); ; try++ {
		reply, err := callMeta(ctx, c, method, request)
		if status.Code(err) != codes.Aborted || try == flushTries || time.Since(began) >= flushTimeout {
			return reply, err
		}
	}
}

// ListSnapshots lists the snapshots of a volume, the oldest first. They follow those of earlier
// files of that name, which have lost it in a mount or a ploop disk.
func (c *Client) ListSnapshots(ctx context.Context, volume string) ([]views.Snapshot, error) {
	path, err := volumePath(volume)
	if err != nil {
		return nil, err
	}
	reply, err := callMeta(ctx, c, metapb.MetaClient.ListSnapshots, &metapb.ListSnapshotsRequest{Path: path, Kept: true})
	return views.NewSnapshots(reply.GetSnapshots()), c.explainSnapshot("list snapshots", err)
}

// AllSnapshots lists the snapshots of all volumes.
func (c *Client) AllSnapshots(ctx context.Context) ([]views.Snapshot, error) {
	reply, err := callMeta(ctx, c, metapb.MetaClient.ListSnapshots, &metapb.ListSnapshotsRequest{All: true})
	return views.NewSnapshots(reply.GetSnapshots()), c.explainSnapshot("list snapshots", err)
}

// Snapshot describes a snapshot. Here and elsewhere, its name is VOLUME@NAME, VOLUME@UUID or UUID.
func (c *Client) Snapshot(ctx context.Context, name string) (views.Snapshot, error) {
	found, err := c.findSnapshot(ctx, name)
	return views.NewSnapshot(found), err
}

func (c *Client) findSnapshot(ctx context.Context, name string) (*metapb.Snapshot, error) {
	reply, err := describeSnapshot(ctx, c, name)
	return reply.GetSnapshot(), err
}

func describeSnapshot(ctx context.Context, c *Client, name string) (_ *metapb.OpenSnapshotReply, err error) {
	request := &metapb.OpenSnapshotRequest{ReadsParent: true, KnowsMasks: true, Kept: true}
	if id, ok := fsm.ParseSnapshotID(name); ok {
		request.Id = id
	} else if request.Path, request.Name, err = splitSnapshotName(name); err != nil {
		return nil, err
	}
	reply, err := callMeta(ctx, c, metapb.MetaClient.OpenSnapshot, request)
	return reply, c.explainSnapshot("snapshot "+name, err)
}

// splitSnapshotName returns the volume's path and the snapshot's name or UUID. The path is empty
// for a UUID alone.
func splitSnapshotName(name string) (path, snapshot string, err error) {
	if _, ok := fsm.ParseSnapshotID(name); ok {
		return "", name, nil
	}
	at := strings.LastIndexByte(name, '@')
	if at <= 0 || at == len(name)-1 {
		return "", "", Errorf(Invalid, "invalid snapshot name %q: use VOLUME@NAME, VOLUME@UUID or UUID", name)
	}
	path, err = volumePath(name[:at])
	return path, name[at+1:], err
}

// ProtectSnapshot sets whether a snapshot is protected against deletion.
func (c *Client) ProtectSnapshot(ctx context.Context, name string, protected bool) (views.Snapshot, error) {
	found, err := c.findSnapshot(ctx, name)
	if err != nil {
		return views.Snapshot{}, err
	}
	what := "protect " + name
	if !protected {
		what = "un" + what
	}
	reply, err := callMeta(ctx, c, metapb.MetaClient.ProtectSnapshot, &metapb.ProtectSnapshotRequest{Id: found.GetId(), Protected: protected})
	return views.NewSnapshot(reply.GetSnapshot()), c.explainSnapshot(what, err)
}

// ScheduleSnapshots sets how many automatic snapshots of a volume are kept, and returns the volume
// with its schedule. All zeros end the schedule; nil leaves it as it is.
func (c *Client) ScheduleSnapshots(ctx context.Context, volume string, s *views.Schedule) (views.Volume, error) {
	path, err := volumePath(volume)
	if err != nil {
		return views.Volume{}, err
	}
	var file *metapb.FileInfo
	if s == nil {
		file, err = c.lookup(ctx, path)
	} else {
		schedule := &metapb.Schedule{Hourly: s.Hourly, Daily: s.Daily, Weekly: s.Weekly}
		file, err = callMeta(ctx, c, metapb.MetaClient.SetSchedule, &metapb.SetScheduleRequest{Path: path, Schedule: schedule})
	}
	return views.NewVolume(file), c.Explain("schedule snapshots of "+path[1:], err)
}

// explainSnapshot is Explain for requests about snapshots, whose errors name their own subject.
func (c *Client) explainSnapshot(what string, err error) error {
	message := strings.TrimPrefix(serverMessage(err), "/")
	switch status.Code(err) {
	case codes.NotFound:
		if subject, found := strings.CutSuffix(message, fsm.ErrNotFound.Error()); found {
			message = subject + "no such volume or directory"
		}
		return reword(err, NotFound, "%s", message)
	case codes.AlreadyExists:
		return reword(err, Exists, "%s", message)
	case codes.Aborted:
		return reword(err, Unavailable, "%s: %s; try again", what, message)
	}
	return c.Explain(what, err)
}

// DeleteSnapshotsPlan is the deletion of snapshots.
type DeleteSnapshotsPlan struct {
	Snapshots []views.Snapshot
	Defer     bool // set by PlanDeferredDeleteSnapshots
}

// Names returns the snapshots' names, comma-separated.
func (p *DeleteSnapshotsPlan) Names() string {
	return strings.Join(views.Map(p.Snapshots, views.Snapshot.At), ", ")
}

// Question returns what to ask before the deletion. It names the LUN of a snapshot that has one.
func (p *DeleteSnapshotsPlan) Question() string {
	if s := p.Snapshots; len(s) == 1 && s[0].LUN != nil {
		return fmt.Sprintf("Delete snapshot %s of LUN %d of %s?", s[0].UUID, *s[0].LUN, s[0].Target)
	}
	return "Delete " + p.Names() + "?"
}

// PlanDeleteSnapshots finds snapshots, each once. It refuses several snapshots if one of them
// cannot be deleted.
func (c *Client) PlanDeleteSnapshots(ctx context.Context, names ...string) (*DeleteSnapshotsPlan, error) {
	return c.planDeleteSnapshots(ctx, &DeleteSnapshotsPlan{}, names)
}

// PlanDeferredDeleteSnapshots is PlanDeleteSnapshots for snapshots that may have clones. Their
// names are free at once, and the data that the clones need is deleted with the last of them.
func (c *Client) PlanDeferredDeleteSnapshots(ctx context.Context, names ...string) (*DeleteSnapshotsPlan, error) {
	return c.planDeleteSnapshots(ctx, &DeleteSnapshotsPlan{Defer: true}, names)
}

func (c *Client) planDeleteSnapshots(ctx context.Context, p *DeleteSnapshotsPlan, names []string) (*DeleteSnapshotsPlan, error) {
	for _, name := range names {
		s, err := c.Snapshot(ctx, name)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(p.Snapshots, func(other views.Snapshot) bool { return other.UUID == s.UUID }) {
			p.Snapshots = append(p.Snapshots, s)
		}
	}
	for _, s := range p.Snapshots {
		switch {
		case len(p.Snapshots) == 1: // the metadata servers report it
		case s.Protected:
			return nil, Errorf(Refused, "cannot delete %s: the snapshot is protected; no snapshots were deleted", s.At())
		case len(s.Clones) > 0 && !p.Defer:
			return nil, Errorf(Refused, "cannot delete %s: the snapshot has clones (%s); no snapshots were deleted", s.At(), strings.Join(s.Clones, ", "))
		}
	}
	return p, nil
}

// DeleteSnapshots deletes the planned snapshots by their UUIDs. It stops at the first error.
func (c *Client) DeleteSnapshots(ctx context.Context, p *DeleteSnapshotsPlan) error {
	if p == nil {
		return errNoPlan
	}
	for i, s := range p.Snapshots {
		id, err := snapshotID(s.UUID)
		if err == nil {
			_, err = callMeta(ctx, c, metapb.MetaClient.DeleteSnapshot, &metapb.DeleteSnapshotRequest{Id: id, Defer: p.Defer})
		}
		if err = c.explainSnapshot("delete "+s.At(), err); err != nil && i > 0 {
			err = fmt.Errorf("%w (deleted %d of %d snapshots before this error)", err, i, len(p.Snapshots))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
