package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/cli/systemd"
	"pstorage/internal/english"
	"pstorage/meta/metapb"
)

// stallTimeout is how long a rebuild may be idle before the command stops waiting for it.
const stallTimeout = 20 * time.Second

func isUp(s views.CS) bool {
	return slices.Contains([]string{"active", "releasing", "failing"}, s.Status)
}

func (d *oldDisk) isMember() bool { return d.state.Status != "dropped" }
func (d *oldDisk) isUp() bool     { return isUp(d.state) }

// isReadable is false for a server that still runs on a failed disk.
func (d *oldDisk) isReadable() bool { return d.isUp() && d.state.Status != "failing" }

// leaveSteps takes the chunk server out of the cluster: it is drained if it is up, else dropped.
func (d *oldDisk) leaveSteps(ctx context.Context, loseData bool) (plan.Plan, error) {
	switch {
	case d.unknown && !loseData:
		return nil, provision.Refusef("the recovered metadata lacks chunk server %d, which may have the only replicas of some data; "+
			"start it and repeat mds-recover, or use --lose-data to give up its replicas", d.id)
	case !d.isMember():
		return nil, nil
	case d.isUp():
		title := fmt.Sprintf("move the replicas of chunk server %d on %s to other disks, and drop it", d.id, d.hostName())
		return plan.Plan{{Title: title, Destructive: true, Run: d.drain}}, nil
	}
	removal, err := d.removal(ctx)
	if err != nil {
		return nil, err
	}
	title := fmt.Sprintf("drop chunk server %d on %s, which is down", d.id, d.hostName())
	if d.lost = removal.Lost; d.lost > 0 {
		if !loseData {
			return nil, d.lastReplicas(d.lost)
		}
		title += ", and LOSE up to " + english.Count(d.lost, "chunk")
	}
	d.dropped = true
	return plan.Plan{{Title: title, Destructive: true, Run: d.drop}}, nil
}

func (d *oldDisk) hostName() string { return cmp.Or(d.state.Machine, d.state.Host) }

// checkDrain refuses a plan whose drain the leader would refuse.
func (d *oldDisk) checkDrain(ctx context.Context) error {
	if !d.isUp() || d.state.Releasing {
		return nil
	}
	var reply *metapb.RemoveServersReply
	err := d.env.Admin().Call(ctx, func(ctx context.Context, conn *admin.Conn) (err error) {
		reply, err = conn.Meta.RemoveServers(ctx, &metapb.RemoveServersRequest{Ids: []uint32{d.id}, Action: metapb.RemoveServersRequest_CHECK})
		return err
	})
	if reply.GetShortage() != "" {
		return provision.Refusef("%s; %s", reply.Shortage, d.hint)
	}
	return d.env.Admin().Explain(fmt.Sprint("check chunk server ", d.id), err)
}

func (d *oldDisk) lastReplicas(n uint64) error {
	return provision.Refusef("chunk server %d holds the last replica of %s, or the other replicas are down; bring a server back, "+
		"or use --lose-data if the data is permanently lost", d.id, english.Count(n, "chunk"))
}

// removal returns the effect of dropping the server now. Replicas on other servers that are down do
// not count, since they may never return.
func (d *oldDisk) removal(ctx context.Context) (views.Removal, error) {
	all, err := d.env.Admin().ChunkServers(ctx)
	if err != nil {
		return views.Removal{}, err
	}
	ids := []uint32{d.id}
	for _, s := range all {
		if !isUp(s) && s.Status != "dropped" {
			ids = append(ids, s.ID)
		}
	}
	planned, err := d.env.Admin().PlanRelease(ctx, ids, true)
	if err != nil {
		return views.Removal{}, err
	}
	i := slices.IndexFunc(planned.Servers, func(r views.Removal) bool { return r.ID == d.id })
	if i < 0 {
		return views.Removal{}, fmt.Errorf("the leader did not report on chunk server %d", d.id)
	}
	return planned.Servers[i], nil
}

func (d *oldDisk) drain(ctx context.Context, progress plan.Progress) error {
	if !d.state.Releasing {
		_, err := d.env.Admin().ReleaseChunkServers(ctx, []uint32{d.id}, admin.ReleaseOptions{})
		if admin.CodeOf(err) == admin.Refused {
			return fmt.Errorf("%w; %s", err, d.hint)
		} else if err != nil {
			return err
		}
	}
	return d.awaitDrain(ctx, progress)
}

func (d *oldDisk) awaitDrain(ctx context.Context, progress plan.Progress) error {
	return d.env.Admin().AwaitRelease(ctx, []uint32{d.id}, func(p admin.ReleaseProgress) { progress("%v", p) })
}

// drop loses no more than the plan has shown. A server that has returned is drained instead.
func (d *oldDisk) drop(ctx context.Context, progress plan.Progress) error {
	removal, err := d.removal(ctx)
	if err != nil {
		return err
	}
	if !removal.Active() && removal.Lost > d.lost {
		return d.lastReplicas(removal.Lost)
	}
	confirmed := &admin.ReleasePlan{Force: true, Servers: []views.Removal{removal}}
	if _, err := d.env.Admin().ReleaseChunkServers(ctx, []uint32{d.id}, admin.ReleaseOptions{Force: true, Plan: confirmed}); err != nil {
		return err
	}
	return d.awaitDrain(ctx, progress)
}

// abandonSteps stops and drops a server that is up, without moving its replicas.
func (d *oldDisk) abandonSteps(ctx context.Context) (plan.Plan, error) {
	if err := d.checkRedundant(ctx); err != nil {
		return nil, err
	}
	d.dropped = true
	title := fmt.Sprintf("stop and drop chunk server %d, which leaves its chunks with one replica less", d.id)
	return plan.Plan{{Title: title, Destructive: true, Run: d.abandon}}, nil
}

func (d *oldDisk) checkRedundant(ctx context.Context) error {
	status, err := d.env.Admin().Status(ctx, 0)
	if err != nil {
		return err
	}
	if status.Chunks.Healthy < status.Chunks.Total || slices.ContainsFunc(status.CS, func(s views.CS) bool { return !isUp(s) && s.Status != "dropped" }) {
		return provision.Refusef(`the cluster is already degraded; wait until "pstorage stat" reports it as healthy`)
	}
	removal, err := d.removal(ctx)
	if err == nil && removal.Lost > 0 {
		return provision.Refusef("chunk server %d holds the only replica of %s; replace it with another disk", d.id, english.Count(removal.Lost, "chunk"))
	}
	return err
}

func (d *oldDisk) abandon(ctx context.Context, progress plan.Progress) error {
	before, err := d.othersUp(ctx)
	if err := cmp.Or(err, d.checkRedundant(ctx)); err != nil {
		return err
	}
	if err := d.stop(ctx, progress); err != nil {
		return err
	}
	err = plan.Await(ctx, func() (bool, error) {
		removal, err := d.removal(ctx)
		return !removal.Active(), err
	})
	if err != nil {
		return err
	}
	// Of two hosts that do this at once, at least one finds the other's server missing.
	after, err := d.othersUp(ctx)
	if i := slices.IndexFunc(before, func(id uint32) bool { return !slices.Contains(after, id) }); err == nil && i >= 0 {
		err = d.alsoDown(before[i])
	}
	if err == nil {
		return d.drop(ctx, progress)
	}
	if provision.Managed(ctx, d.env) {
		err = errors.Join(err, systemd.Begin(context.WithoutCancel(ctx), systemd.ChunkServer(d.dir)))
	}
	return err
}

func (d *oldDisk) alsoDown(other uint32) error {
	return provision.Refusef("chunk server %d is down too; start it and chunk server %d, and wait until the cluster is healthy", other, d.id)
}

// checkOnlyLoss is checkRedundant for a server that an earlier attempt has stopped.
func (d *oldDisk) checkOnlyLoss(ctx context.Context) error {
	status, err := d.env.Admin().Status(ctx, 0)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(status.CS, func(s views.CS) bool { return s.ID != d.id && !isUp(s) && s.Status != "dropped" }); i >= 0 {
		return d.alsoDown(status.CS[i].ID)
	}
	if status.Chunks.Blocked > 0 {
		return provision.Refusef("other replicas are missing too; start chunk server %d, and wait until the cluster is healthy", d.id)
	}
	return nil
}

// othersUp returns the IDs of the other chunk servers that are up.
func (d *oldDisk) othersUp(ctx context.Context) (ids []uint32, err error) {
	all, err := d.env.Admin().ChunkServers(ctx)
	for _, s := range all {
		if s.ID != d.id && isUp(s) {
			ids = append(ids, s.ID)
		}
	}
	return ids, err
}

// lastCopySteps keeps a disk from being formatted if its server was dropped without a drain, and
// the other replicas have gone down since.
func (d *oldDisk) lastCopySteps(loseData bool) plan.Plan {
	if drained := d.isMember() && !d.dropped; drained || loseData {
		return nil
	}
	return plan.Plan{{Title: "check that every chunk has a replica on another disk", Run: func(ctx context.Context, _ plan.Progress) error {
		status, err := d.env.Admin().Status(ctx, 0)
		if err == nil && status.Chunks.Offline > 0 {
			return d.lastReplicas(status.Chunks.Offline)
		}
		return err
	}}}
}

// rebuildSteps waits for the replicas that a dropped server leaves missing.
func (d *oldDisk) rebuildSteps() plan.Plan {
	if !d.dropped && (d.isMember() || d.state.Left == 0) {
		return nil
	}
	return plan.Plan{{Title: "wait until the missing replicas are rebuilt", Run: d.awaitRebuild}}
}

func (d *oldDisk) awaitRebuild(ctx context.Context, progress plan.Progress) error {
	var before uint64
	progressed := time.Now()
	return plan.Await(ctx, func() (bool, error) {
		status, err := d.env.Admin().Status(ctx, 0)
		left := status.Chunks.Total - status.Chunks.Healthy
		if err != nil || left == 0 {
			return true, err
		}
		progress("%s left", english.Count(left, "chunk"))
		if left != before || status.Recovery.Rebuilding > 0 {
			before, progressed = left, time.Now()
		}
		stalled := time.Since(progressed) > stallTimeout || left == status.Chunks.Offline
		if stalled {
			d.warn(`the cluster cannot rebuild %s now; run "pstorage stat" for the reason`, english.Count(left, "chunk"))
		}
		return stalled, nil
	})
}
