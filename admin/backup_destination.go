package admin

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/attr"
	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/backup/stream"
	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

// serverPollInterval is how often a restore checks whether enough chunk servers are up.
const serverPollInterval = 200 * time.Millisecond

// restoreCluster implements backupops.Site, which documents its methods.
type restoreCluster struct {
	backupCluster
	restoreNamespace
}

func (c *Client) restoreCluster() restoreCluster {
	return restoreCluster{backupCluster{transfer: &transfer{Client: c}}, restoreNamespace{c}}
}

func (c restoreCluster) Infof(format string, args ...any) { c.notify(Info, format, args...) }

func (c restoreCluster) SnapshotsOf(ctx context.Context, path string) ([]*metapb.Snapshot, error) {
	return c.snapshotsOf(ctx, path)
}

func (c restoreCluster) Find(ctx context.Context, what, path string) (*metapb.FileInfo, error) {
	f, err := c.lookup(ctx, path)
	if status.Code(err) == codes.NotFound {
		return nil, nil
	}
	return f, c.Explain(what, err)
}

func (c restoreCluster) ParentOf(ctx context.Context, volume string) (*metapb.FileInfo, error) {
	f, err := c.lookup(ctx, path.Dir(volume))
	return f, c.explainCreate(volume, err)
}

func (c restoreCluster) RestoredBelow(ctx context.Context, directory string, limit int) ([]views.Volume, error) {
	return c.ListVolumes(ctx, directory, ListOptions{Labels: []string{views.RestoredLabel}, Limit: limit, Recursive: true, Brief: true})
}

func (c restoreCluster) HasVolumes(ctx context.Context, directory string) (bool, error) {
	found := errors.New("found")
	err := c.eachFile(ctx, directory, ListOptions{Recursive: true, Brief: true}, func(f *metapb.FileInfo) error {
		if f.GetDirectory() {
			return nil
		}
		return found
	})
	if errors.Is(err, found) {
		return true, nil
	}
	return false, err
}

func (c restoreCluster) CheckNewName(path string) error {
	_, err := newPath(path)
	return err
}

func (c restoreCluster) Attributes(ctx context.Context, values attr.Values) (*metapb.Attributes, error) {
	return c.protoAttributes(ctx, values)
}

// CheckWritable waits briefly for chunk servers that are still connecting to a new cluster or a new
// leader.
func (c restoreCluster) CheckWritable(ctx context.Context, volume string, values attr.Values) error {
	attributes, err := c.protoAttributes(ctx, values)
	if err != nil {
		return err
	}
	for began := time.Now(); ; {
		reply, err := callMeta(ctx, c.Client, metapb.MetaClient.Status, &metapb.StatusRequest{})
		if err != nil {
			return c.Explain("restore "+volume[1:], err)
		}
		places, domain := availablePlaces(reply, attributes.GetFailureDomain())
		if places >= int(attributes.GetReplicasMin()) {
			return nil
		}
		connecting := places == 0 || slices.ContainsFunc(reply.GetServers(), func(s *metapb.Server) bool { return s.GetState() != metapb.Server_ACTIVE })
		if !connecting || time.Since(began) >= c.config.Timeout {
			return Errorf(Refused, "cannot restore %s: it requires %s, each on a different %s, but chunk servers are up on only %d; add chunk "+
				"servers, or use --replicas or --failure-domain", volume[1:], english.Count(attributes.GetReplicasMin(), "replica"), domain, places)
		}
		if err := retry.Sleep(ctx, serverPollInterval); err != nil {
			return err
		}
	}
}

func (c restoreCluster) Create(ctx context.Context, request *metapb.CreateRequest) (*metapb.FileInfo, codes.Code, error) {
	f, err := callMeta(ctx, c.Client, metapb.MetaClient.Create, request)
	return f, status.Code(err), c.explainCreate(request.Path, err)
}

func (c restoreCluster) Import(ctx context.Context, path string, f *metapb.FileInfo, h stream.Header, fill func(backup.Sink) error) (err error) {
	i := &importRun{transfer: c.transfer, path: path, restores: true, header: h}
	if i.blocks, err = c.BlockClient(); err != nil {
		return err
	}
	if err = i.resume(ctx, f); err == nil {
		err = fill(backup.Sink{Device: i.device(ctx), Upto: int64(i.upto), Note: func(upto int64) error { return i.note(min(upto, h.Size)) }})
	}
	if err == nil {
		_, err = i.finish()
	}
	return errors.Join(err, i.blocks.Close())
}

func (c restoreCluster) ScheduleSnapshots(ctx context.Context, path string, s *views.Schedule) error {
	_, err := c.Client.ScheduleSnapshots(ctx, path, s)
	return err
}

func (c restoreCluster) SetExport(ctx context.Context, what string, e *metapb.Export) error {
	_, err := callMeta(ctx, c.Client, metapb.MetaClient.SetExport, &metapb.SetExportRequest{Export: e})
	return c.explainNBD(what, err)
}

func (c restoreCluster) RemoveExport(ctx context.Context, name string) error {
	_, err := callMeta(ctx, c.Client, metapb.MetaClient.DeleteExport, &metapb.DeleteExportRequest{Name: name})
	if err = c.explainNBD("unexport "+name, err); CodeOf(err) == NotFound {
		return nil
	}
	return err
}

func (c restoreCluster) FindTarget(ctx context.Context, iqn string) (*targetpb.Target, error) {
	t, err := c.Target(ctx, iqn)
	if CodeOf(err) == NotFound {
		return nil, nil
	}
	return t, err
}

func (c restoreCluster) CreateTarget(ctx context.Context, t *backupops.TargetRecord) error {
	o := CreateTargetOptions{Portals: slices.Clone(t.Portals), Initiators: t.Initiators, Account: t.Account, Mutual: t.Mutual, Comment: t.Comment}
	for i := range min(len(t.Hosts), len(t.Portals)) {
		o.Portals[i] += "@" + t.Hosts[i]
	}
	_, err := c.Client.CreateTarget(ctx, t.IQN, o)
	if CodeOf(err) == Refused && len(t.Hosts) > 0 {
		cause, command := err, "pstorage iscsi set -t "+t.IQN+" -a "+strings.Join(o.Portals, " -a ")
		o.Portals = t.Portals
		if _, err = c.Client.CreateTarget(ctx, t.IQN, o); err == nil {
			c.notify(Warning, "target %s has all of its portals on this host (%v). To restore its paths through several hosts, "+
				"run %q with this cluster's addresses and hosts before you start it", views.Printable(t.IQN), cause, command)
		}
	}
	if err == nil && len(t.Groups) > 0 {
		groups := views.Map(t.Groups, func(g backupops.GroupRecord) *targetpb.Group {
			return &targetpb.Group{Id: g.ID, State: g.State, Preferred: g.Preferred}
		})
		_, err = callTargets(ctx, c.Client, "target "+t.IQN, targetpb.TargetsClient.SetTarget,
			&targetpb.SetTargetRequest{Name: t.IQN, Groups: &targetpb.GroupList{Groups: groups}})
	}
	return err
}

func (c restoreCluster) AddLUN(ctx context.Context, iqn string, l backupops.LUNRecord, disk, guard string) error {
	o := AddLUNOptions{Disk: disk, BlockSize: l.BlockSize, ReadOnly: l.ReadOnly, Groups: views.LUN{Groups: l.Groups}.GroupList()}
	if disk == "" {
		o.Volume, o.replaces = l.Path, guard
	}
	_, err := c.Client.AddLUN(ctx, iqn, l.Number, o)
	return err
}

func (c restoreCluster) FindHostGroup(ctx context.Context, name string) (*views.HostGroup, error) {
	found, err := c.HostGroups(ctx, name)
	if i := slices.IndexFunc(found, func(g views.HostGroup) bool { return g.Name == name }); i >= 0 {
		return &found[i], nil
	}
	if CodeOf(err) == NotFound {
		err = nil
	}
	return nil, err
}

func (c restoreCluster) AddHostGroup(ctx context.Context, g backupops.HostGroupRecord) error {
	_, err := c.CreateHostGroup(ctx, g.Name, HostGroupOptions{Initiators: &g.Initiators, Account: &g.Account})
	return err
}

func (c restoreCluster) CreateAccount(ctx context.Context, user string, secret []byte) (existed bool, _ error) {
	_, err := c.PutCHAPAccount(ctx, user, secret, true)
	if CodeOf(err) == Exists {
		return true, nil
	}
	return false, err
}

func (c restoreCluster) EnsureQuota(ctx context.Context, directory string, limit uint64) error {
	f, err := c.lookup(ctx, directory)
	if err == nil && backupops.OwnQuota(f) == 0 {
		_, err = c.SetQuota(ctx, directory, limit)
	}
	return c.Explain("restore the quota of "+directory[1:], err)
}

func (c restoreCluster) EnsureTenantLimits(ctx context.Context, directory string, limits map[string]uint64) error {
	own, err := ownTenantLimits(ctx, c.Client, directory)
	if err == nil && len(own) == 0 {
		_, err = c.SetTenantLimits(ctx, directory, TenantLimitChange{Set: limits})
	}
	return err
}
