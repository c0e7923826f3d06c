package setup

import (
	"context"
	"fmt"
	"slices"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/meta/trust"
)

// predecessor is what the cluster still has of this host from before its reinstallation.
type predecessor struct {
	host     *views.HostStatus // nil: none has both this host's name and one of its servers
	haNode   string            // its ID in high availability; empty: none
	metadata []uint64          // members that are down, and were on that host or on the given disks

	hosts func(context.Context) ([]views.HostStatus, error)
}

func (j *joiner) targets() []string {
	return slices.DeleteFunc(append(slices.Clone(j.disks), j.metadata), func(target string) bool { return target == "" })
}

// firstSteps returns the steps without which the data on the host's disks cannot be identified.
func (j *joiner) firstSteps(ctx context.Context) (steps plan.Plan, err error) {
	if j.authenticated && provision.HasKey(j.env) || !provision.NeedsCluster(ctx, j.env, j.targets()...) {
		return nil, nil
	}
	if !j.authenticated {
		steps = plan.Plan{step("authenticate with cluster "+j.env.Cluster, j.enroll)}
	}
	key, err := j.keySteps(ctx)
	return append(steps, key...), err
}

func (j *joiner) replaySteps(ctx context.Context) (plan.Plan, error) {
	return provision.ReplaySteps(ctx, j.env, j.targets(), j.disk)
}

// findPredecessor goes by the servers on the disks. A name alone could be that of another host.
func (j *joiner) findPredecessor(ctx context.Context, own *trust.Credentials) error {
	j.old = predecessor{hosts: j.hostsBeforeJoin}
	var residents []provision.Resident
	for _, target := range j.targets() {
		residents = append(residents, provision.Residents(ctx, j.env, target)...)
	}
	services, err := host.ReadServices(j.env.Layout())
	if err != nil {
		return err
	}
	residents = slices.DeleteFunc(residents, func(r provision.Resident) bool {
		isOwn := func(s host.Service) bool { return s.Kind == string(r.Role) && s.ID == r.ID } // from an interrupted attempt
		return r.ClusterID != own.Identity.Cluster || slices.ContainsFunc(services, isOwn)
	})
	if len(residents) == 0 {
		return nil
	}
	me, err := j.env.Admin().ThisHost()
	if err != nil {
		return err
	}
	hosts, err := j.hostsBeforeJoin(ctx)
	if err != nil {
		return err
	}
	for _, h := range hosts {
		isOwn := slices.Contains(h.Certificates, own.Identity.Node.String())
		isRetired := len(h.Certificates) == 0 && !h.HighlyAvailable && len(h.Select("mdsd")) == 0
		if isOwn || isRetired || !slices.ContainsFunc(residents, func(r provision.Resident) bool { return r.RunsOn(h) }) {
			continue
		}
		switch down := len(h.Select("", "down")) == len(h.Daemons); {
		case down && (h.Name == me.Name || h.Name == me.Shown):
			j.old.host = &h
		case down:
			j.env.Warn([]string{fmt.Sprintf(`if host %s does not return, run "pstorage host remove %s" once its disks are active here`, h.Name, h.ID)})
		case h.Name == me.Name || h.Name == me.Shown:
			return admin.Errorf(admin.Refused, "the disks belong to another host named %s, which the cluster does not report as down; "+
				"power it off, or if it has only just stopped, repeat the command", h.Name)
		}
		for _, d := range h.Select("mdsd", "down") {
			onDisk := slices.ContainsFunc(residents, func(r provision.Resident) bool { return r.Role == provision.Metadata && r.ID == d.ID })
			if onDisk || j.old.host == &h {
				j.old.metadata = append(j.old.metadata, d.ID)
			}
		}
	}
	j.members = slices.DeleteFunc(j.members, func(m views.MDS) bool { return slices.Contains(j.old.metadata, m.ID) })
	if j.old.host == nil {
		return nil
	}
	ha, err := j.env.Admin().HAStatus(ctx, admin.HANodeRef{})
	if i := slices.IndexFunc(ha.Nodes, func(n views.HANode) bool { return n.Name == me.Shown && !n.This }); i >= 0 {
		j.old.haNode = ha.Nodes[i].ID
	}
	return err
}

// hostsBeforeJoin lists the hosts without the servers that an interrupted attempt may have created,
// whether it has recorded them or not. Until a server has run, the cluster lists it by a name or an
// address, and so possibly with another installation.
func (j *joiner) hostsBeforeJoin(ctx context.Context) ([]views.HostStatus, error) {
	chunkServers, err := j.env.Admin().ChunkServers(ctx)
	if err != nil {
		return nil, err
	}
	isNew := func(d views.HostDaemon) bool {
		if d.Daemon == "mdsd" {
			return d.ID == j.mds.service.ID || d.State == "joining"
		}
		return d.Daemon == "csd" && slices.ContainsFunc(chunkServers, func(c views.CS) bool {
			return uint64(c.ID) == d.ID && c.Folder == "" && c.Replicas == 0 && c.Status != "active" // old versions report no directory
		})
	}
	hosts, err := j.env.Admin().HostStatuses(ctx)
	for i := range hosts {
		hosts[i].Daemons = slices.DeleteFunc(hosts[i].Daemons, isNew)
	}
	return hosts, err
}

// steps retires the old identity, and keeps its chunk servers. They run before those resume,
// because only then can a repeated command still find it.
func (p predecessor) steps(env *cmdutil.Env) (steps plan.Plan) {
	c := env.Admin()
	add := func(title string, run func(context.Context) error) {
		s := step(title, func(ctx context.Context) error {
			if err := p.checkDown(ctx); err != nil {
				return err
			}
			return run(ctx)
		})
		s.Destructive = true
		steps = append(steps, s)
	}
	if p.host != nil && p.host.State == "maintenance" {
		steps = append(steps, step("end the maintenance of the old installation", func(ctx context.Context) error {
			_, err := c.SetMaintenance(ctx, p.host.ID, false, admin.MaintenanceOptions{})
			return err
		}))
	}
	for _, id := range p.metadata {
		add(fmt.Sprintf("remove metadata server %d of the old installation", id), func(ctx context.Context) error {
			return c.RemoveMetadataServer(ctx, id, false)
		})
	}
	if p.host != nil {
		for _, id := range p.host.Certificates {
			add("revoke the old installation's certificate "+id, func(ctx context.Context) error {
				_, err := c.RevokeNode(ctx, id, true) // its last replicas are on this host's disks
				return err
			})
		}
	}
	// This comes last, because only its HA heartbeats show at once that a front end is down.
	if p.haNode != "" {
		add("remove the old installation from high availability", func(ctx context.Context) error {
			_, err := c.LeaveHA(ctx, admin.HANodeRef{Name: p.haNode}, true)
			return err
		})
	}
	return steps
}

// checkDown repeats the check of the plan after the confirmation.
func (p predecessor) checkDown(ctx context.Context) error {
	hosts, err := p.hosts(ctx)
	for _, h := range hosts {
		for _, d := range h.Daemons {
			isOld := p.host != nil && h.ID == p.host.ID || d.Daemon == "mdsd" && slices.Contains(p.metadata, d.ID)
			if isOld && d.State != "down" {
				return admin.Errorf(admin.Refused, "%v on host %s is running again", d, h.Name)
			}
		}
	}
	return err
}
