package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// releasePollInterval is how often AwaitRelease asks for the progress.
const releasePollInterval = time.Second

// ErrPlanOutdated means that an operation would now destroy more than its plan showed.
var ErrPlanOutdated = errors.New("the removal would now lose more data than you confirmed; nothing was changed")

// ReleasePlan says what the removal of chunk servers would do.
type ReleasePlan struct {
	Force   bool
	Servers []views.Removal
}

// ReleaseOptions are the options of ReleaseChunkServers.
type ReleaseOptions struct {
	// Force drops servers that are down, and releases the others even if there is too little space.
	Force bool
	// Plan, if given, is what the user has confirmed.
	Plan *ReleasePlan
}

// PlanRelease returns what ReleaseChunkServers would do.
func (c *Client) PlanRelease(ctx context.Context, ids []uint32, force bool) (*ReleasePlan, error) {
	servers, err := c.removeServers(ctx, ids, metapb.RemoveServersRequest_CHECK)
	return &ReleasePlan{force, servers}, err
}

// Question asks about the servers that would be dropped at once: with Force those that are down,
// and otherwise the empty ones, whose release could not be cancelled in time.
func (p *ReleasePlan) Question() string {
	var lines, empty []string
	for _, s := range p.Servers {
		switch {
		case p.Force && !s.Active():
			lost := ""
			if s.Lost > 0 {
				lost = " (DATA LOSS)"
			}
			lines = append(lines, fmt.Sprintf("Chunk server %d is %s and holds replicas of %s. Dropping it leaves %d degraded "+
				"and %d without any replica%s.\n",
				s.ID, s.Status, english.Count(s.Chunks, "chunk"), s.Degraded, s.Lost, lost))
		case !p.Force && s.Chunks == 0 && s.Status != "dropped":
			empty = append(empty, fmt.Sprint(s.ID))
		}
	}
	switch {
	case len(lines) > 0:
		return strings.Join(lines, "") + "Drop permanently?"
	case len(empty) > 0:
		return fmt.Sprintf(english.Agree(len(empty), "Chunk {server|servers} %s {holds|hold} no data and will be dropped immediately and permanently. Continue?"),
			strings.Join(empty, ", "))
	}
	return ""
}

// covers reports whether the plan showed at least the losses of a later one.
func (p *ReleasePlan) covers(later *ReleasePlan) bool {
	return !slices.ContainsFunc(later.Servers, func(now views.Removal) bool {
		return !now.Active() && !slices.ContainsFunc(p.Servers, func(s views.Removal) bool {
			return s.ID == now.ID && !s.Active() && s.Lost >= now.Lost
		})
	})
}

// ReleaseChunkServers starts to move all replicas off chunk servers. Each is dropped when it is
// empty; AwaitRelease waits for that. It fails with ErrPlanOutdated if another server has gone down
// since the plan was made, or the last other replica of a chunk.
func (c *Client) ReleaseChunkServers(ctx context.Context, ids []uint32, o ReleaseOptions) (_ []views.Removal, err error) {
	space := spaceCheck{c}
	if e := space.shortage(ctx, &metapb.SpaceDemand{Drain: ids}); e != nil {
		defer func() {
			if err == nil { // a refusal names the shortage itself
				space.report("moving the replicas", describeShortage(e))
			}
		}()
	}
	if !o.Force {
		return c.removeServers(ctx, ids, metapb.RemoveServersRequest_RELEASE)
	}
	if o.Plan != nil {
		now, err := c.PlanRelease(ctx, ids, true)
		if err != nil {
			return nil, err
		}
		if !o.Plan.covers(now) {
			return nil, &Error{Refused, ErrPlanOutdated}
		}
	}
	return c.removeServers(ctx, ids, metapb.RemoveServersRequest_FORCE)
}

// CancelRelease keeps chunk servers that are being released.
func (c *Client) CancelRelease(ctx context.Context, ids []uint32) ([]views.Removal, error) {
	return c.removeServers(ctx, ids, metapb.RemoveServersRequest_CANCEL)
}

func (c *Client) removeServers(ctx context.Context, ids []uint32, action metapb.RemoveServersRequest_Action) ([]views.Removal, error) {
	const what = "remove chunk servers"
	reply, err := callMeta(ctx, c, metapb.MetaClient.RemoveServers, &metapb.RemoveServersRequest{Ids: ids, Action: action})
	if status.Code(err) == codes.NotFound {
		err = reword(err, NotFound, "%s: %s; run stat to list the chunk servers", what, serverMessage(err))
	}
	return views.NewRemovals(reply), c.Explain(what, err)
}

// ReleaseProgress is the state of a release.
type ReleaseProgress struct {
	Servers int      // not dropped yet
	Chunks  uint64   // left on them
	Down    []string // IDs of all servers that are down: the release may have to wait for them
	pace    string
}

// String returns the progress as one line.
func (p ReleaseProgress) String() string {
	line := fmt.Sprintf("releasing %s, %s left%s", english.Count(p.Servers, "chunk server"), english.Count(p.Chunks, "chunk"), p.pace)
	if len(p.Down) > 0 {
		line += "; down: " + strings.Join(p.Down, ", ")
	}
	return line
}

// AwaitRelease waits until chunk servers are dropped. It reports each change to progress.
func (c *Client) AwaitRelease(ctx context.Context, ids []uint32, progress func(ReleaseProgress)) error {
	for last := ""; ; {
		reply, err := c.status(ctx, "wait for chunk servers to be dropped", &metapb.StatusRequest{})
		if err != nil {
			return err
		}
		p, err := releaseProgress(reply, ids)
		if err != nil || p.Servers == 0 {
			return err
		}
		if progress != nil && p.String() != last {
			last = p.String()
			progress(p)
		}
		if err := retry.Sleep(ctx, releasePollInterval); err != nil {
			return err
		}
	}
}

func releaseProgress(reply *metapb.StatusReply, ids []uint32) (ReleaseProgress, error) {
	p := ReleaseProgress{pace: views.Pace(reply.GetRecovery())}
	for _, s := range reply.GetServers() {
		if s.GetState() == metapb.Server_DROPPED {
			continue
		}
		if s.GetState() != metapb.Server_ACTIVE {
			p.Down = append(p.Down, strconv.FormatUint(uint64(s.GetId()), 10))
		}
		switch {
		case !slices.Contains(ids, s.GetId()):
		case !s.GetReleasing():
			return p, Errorf(Refused, "the release of chunk server %d was canceled; it remains in the cluster", s.GetId())
		default:
			p.Servers++
			p.Chunks += s.GetMembers()
		}
	}
	return p, nil
}

// ChunkServers returns all chunk servers of the cluster.
func (c *Client) ChunkServers(ctx context.Context) (all []views.CS, err error) {
	reply, err := c.status(ctx, "list chunk servers", &metapb.StatusRequest{})
	return views.Map(reply.GetServers(), views.NewCS), err
}

// MetadataServers returns all metadata servers of the cluster.
func (c *Client) MetadataServers(ctx context.Context) ([]views.MDS, error) {
	reply, err := c.status(ctx, "list metadata servers", &metapb.StatusRequest{})
	return views.NewMDS(reply), err
}

// RemoveMetadataServerPlan says which metadata server would be removed.
type RemoveMetadataServerPlan struct {
	Server views.MDS
	Of     int // metadata servers in the cluster
}

// Question asks for confirmation.
func (p *RemoveMetadataServerPlan) Question() string {
	return fmt.Sprintf("Permanently remove metadata server %d (%s, %s), one of %d, from the cluster?", p.Server.ID, p.Server.Address, p.Server.Status, p.Of)
}

// PlanRemoveMetadataServer returns what RemoveMetadataServer would remove.
func (c *Client) PlanRemoveMetadataServer(ctx context.Context, id uint64) (*RemoveMetadataServerPlan, error) {
	reply, err := c.status(ctx, fmt.Sprintf("metadata server %d", id), &metapb.StatusRequest{})
	if err != nil {
		return nil, err
	}
	all := views.NewMDS(reply)
	i := slices.IndexFunc(all, func(m views.MDS) bool { return m.ID == id })
	if i < 0 {
		return nil, Errorf(NotFound, "metadata server %d does not exist; run \"list-services -M\" to list the metadata servers", id)
	}
	return &RemoveMetadataServerPlan{all[i], len(all)}, nil
}

// RemoveMetadataServer removes a metadata server from the cluster. IDs are never reused, so the ID
// identifies the planned server. force removes it even if the others have no quorum.
func (c *Client) RemoveMetadataServer(ctx context.Context, id uint64, force bool) error {
	_, err := callMeta(ctx, c, metapb.MetaClient.RemoveMds, &metapb.RemoveMdsRequest{Id: id, Force: force})
	if status.Code(err) == codes.NotFound {
		return reword(err, NotFound, "%s; run \"list-services -M\" to list the metadata servers", serverMessage(err))
	}
	return c.Explain(fmt.Sprintf("metadata server %d", id), err)
}
