package provision

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/google/uuid"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cs/drive"
	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/internal/gate"
	"pstorage/meta/discovery"
)

const (
	// askTimeout bounds the wait for a cluster's status.
	askTimeout = 20 * time.Second
	// noticeTimeout is how long the cluster may take to notice that a server has stopped.
	noticeTimeout = 10 * time.Second
)

var errNoCluster = errors.New("this host is not part of that cluster")

// Guard has the checks of the gate for disks and servers' directories.
type Guard struct {
	Env *cmdutil.Env
	// Abandon has the IDs that the user has confirmed. Each overrides the objections that name it.
	Abandon []string
	// TakeOver is the user's word that no other host has a disk mounted.
	TakeOver bool
	// NoCluster says that Env names a cluster that does not exist yet.
	NoCluster bool

	// released is the ID of a volume that earlier steps of the plan take out of service. It may be
	// unreadable, or not be unmounted, because its disk has failed.
	released string
	// wasMounted says that this host had the volume mounted when it went down.
	wasMounted bool

	ask func(context.Context) (views.Status, error) // replaces the cluster; nil: it is asked
}

func (g Guard) abandons(id any) bool { return slices.Contains(g.Abandon, fmt.Sprint(id)) }

func (g Guard) hasReleased(h Holdings) bool { return g.released != "" && g.released == h.id }

// namesAny reports whether the user has abandoned something on a disk, which implies --erase.
func (g Guard) namesAny(all []Holdings) bool {
	return slices.ContainsFunc(all, func(h Holdings) bool {
		return g.abandons(h.id) || slices.ContainsFunc(h.Servers, func(r Resident) bool { return g.abandons(r.ClusterID) || g.abandons(r.ID) })
	})
}

func (g Guard) status(ctx context.Context, cluster string) (views.Status, error) {
	known := cluster == g.Env.Cluster || discovery.CheckName(cluster) == nil && cmdutil.IsDir(discovery.Paths(g.Env.Root(), cluster).Etc)
	if cluster == "" || !known || g.NoCluster && cluster == g.Env.Cluster {
		return views.Status{}, errNoCluster
	}
	if g.ask != nil {
		return g.ask(ctx)
	}
	return ask(ctx, g.Env, cluster, min(max(g.Env.Timeout, host.StateTimeout), askTimeout))
}

// standing is what a server's own cluster says about it.
type standing struct {
	member, up bool
	chunks     views.CS // zero for a metadata server
	cluster    views.Status
}

func (g Guard) standingOf(ctx context.Context, r Resident) (s standing, err error) {
	if s.cluster, err = g.status(ctx, r.Cluster); err != nil {
		return s, err
	}
	if id, _ := uuid.Parse(s.cluster.ClusterID); id != r.ClusterID {
		return s, fmt.Errorf("%w, but of another one with the same name", errNoCluster)
	}
	if i := slices.IndexFunc(s.cluster.MDS, func(m views.MDS) bool { return m.ID == r.ID }); i >= 0 && r.Role == Metadata {
		s.member, s.up = true, s.cluster.MDS[i].Status != "unavail"
	}
	if i := slices.IndexFunc(s.cluster.CS, func(c views.CS) bool { return uint64(c.ID) == r.ID }); i >= 0 && r.Role == ChunkServer {
		s.chunks = s.cluster.CS[i]
		s.member = s.chunks.Status != "dropped"
		s.up = s.member && (!isDown(s.chunks) || s.chunks.Replay != nil)
	}
	return s, nil
}

// where names the host of the server, after a verb.
func (s standing) where() string {
	if s.chunks.ID == 0 {
		return "on another host"
	}
	return "on host " + s.chunks.HostName()
}

// lacksData says why data that the cluster has given up elsewhere may be needed; empty: it is not.
func lacksData(status views.Status) string {
	switch {
	case status.Chunks.Offline > 0:
		return "the cluster has no available replica of " + english.Count(status.Chunks.Offline, "chunk")
	case status.Verifying, status.Health == "unknown":
		return "the cluster is still checking its replicas"
	case slices.ContainsFunc(status.Conditions, func(c views.Condition) bool { return c.Is(catalog.RecoveryUnaccepted) }):
		return "the result of mds-recover has not been accepted"
	}
	return ""
}

// refuse gives a refusal of the gate its exit code.
func refuse(permit gate.Permit, err error) (gate.Permit, error) {
	if err != nil {
		return permit, Refusef("%w", err)
	}
	return permit, nil
}

// Format opens the gate for a claimed disk, given its survey.
func (g Guard) Format(ctx context.Context, claim *drive.Claim, all []Holdings) (gate.Permit, error) {
	if len(all) == 0 {
		return refuse(gate.Open(ctx, claim.Subject(), claim.Empty()))
	}
	var checks []gate.Check
	for _, h := range all {
		checks = append(checks, g.erasure(claim.Disk.Path(), h)...)
	}
	return refuse(gate.Open(ctx, claim.Subject(), checks[0], checks[1:]...))
}

// erasure returns the checks for destroying holdings, at least one. what names their place.
func (g Guard) erasure(what string, h Holdings) (checks []gate.Check) {
	for _, r := range h.Servers {
		checks = append(checks, gate.Check{Question: fmt.Sprintf("%v on %s is still needed", r, what),
			Run: func(ctx context.Context) gate.Verdict { return g.judgeServer(ctx, what, h, r) }})
	}
	return append(checks, gate.Check{Question: what + " holds data that a cluster still needs",
		Run: func(ctx context.Context) gate.Verdict { return g.judgeRest(ctx, h) }})
}

func (g Guard) judgeServer(ctx context.Context, what string, h Holdings, r Resident) gate.Verdict {
	s, err := g.standingOf(ctx, r)
	switch {
	case err != nil && g.abandons(r.ClusterID):
	case err != nil:
		return gate.Unknown(fmt.Errorf("%w; run this command on a host that can reach that cluster, or if the cluster no longer "+
			"exists, add --abandon %s", err, r.ClusterID))
	case s.up && h.clean && g.abandons(h.id):
	case s.up && h.clean:
		return gate.Needed(fmt.Errorf("%s contains %s, which is running %s; if this disk is only an old copy, add --abandon %s",
			what, r.Name(), s.where(), h.id))
	case s.up:
		return gate.Needed(errRunning(what, r, s))
	case s.member && h.unlisted:
		return gate.Needed(fmt.Errorf(`%[1]s has lost its partition table, and contains %[2]s, which is down but still a member; restore `+
			`the table with "echo start=1MiB,name=pstorage | sfdisk --label gpt --wipe never --wipe-partitions never %[1]s", or else `+
			"remove that server first", what, r.Name()))
	case s.member && r.Role == Metadata:
		return gate.Needed(fmt.Errorf(`%s contains %s, which is down but still a member; after a reinstallation, specify the disk `+
			`with "pstorage join --metadata", or else run "pstorage rm-mds %d" first`, what, r.Name(), r.ID))
	case s.member:
		return gate.Needed(fmt.Errorf(`%[1]s contains %[2]s, which is down but still a member; to resume its service, omit --erase `+
			`and run "pstorage disk add %[1]s" without other flags, or else run "pstorage disk remove %[3]d" first`, what, r.Name(), r.ID))
	case r.Role == ChunkServer && s.chunks.ID == 0 && !g.abandons(r.ID): // the cluster also lists the servers that it has dropped
		return gate.Needed(fmt.Errorf("%s contains %s, which the recovered metadata lacks, and which may have the only replicas of some "+
			"data; start it and repeat mds-recover, or give up these replicas with --abandon %d", what, r.Name(), r.ID))
	case r.Role == ChunkServer && lacksData(s.cluster) != "" && !g.abandons(r.ID):
		return gate.Needed(fmt.Errorf("%s contains the dropped %s, and %s; keep the disk until the cluster has all of its data, "+
			"or give up these replicas with --abandon %d", what, r.Name(), lacksData(s.cluster), r.ID))
	case h.Volume.Type == "" || h.clean || g.abandons(h.id) || h.ownedHere(g.Env): // the first is a directory
	case h.ownedElsewhere(g.Env) || !g.hasReleased(h):
		// A removed server's disk can stay mounted, and that mount would write into the new file system.
		return gate.Unknown(fmt.Errorf(`%s did not unmount it; run "pstorage disk remove" there, or if that host is powered off, `+
			"was reinstalled or can no longer reach the disk, add --abandon %s", h.lastHost(), h.id))
	}
	return gate.Clear()
}

func errRunning(what string, r Resident, s standing) error {
	return fmt.Errorf(`%s contains %s, which is running %s; to move the disk, run "pstorage disk detach" there first`, what, r.Name(), s.where())
}

// judgeRest judges what belongs to no known server.
func (g Guard) judgeRest(ctx context.Context, h Holdings) gate.Verdict {
	var why error
	switch {
	case g.abandons(h.id):
	case h.ownedElsewhere(g.Env) && !h.clean && len(h.Servers) == 0:
		why = fmt.Errorf("%s did not unmount it", h.lastHost())
	case g.hasReleased(h) && len(h.Journals) == 0:
	case !h.clean && !h.locked && h.Volume.Prepared() && (h.Volume.Inspectable() || h.Volume.Encrypted()) && len(h.Servers)+len(h.Journals) == 0:
		why = errors.New("its file system was not unmounted, which can hide a server; if no other host has it mounted, " +
			`give it to "pstorage disk add" or join with --take-over`)
		if h.Doubt != nil {
			why = fmt.Errorf("%w; %w", h.Doubt, why)
		}
	case h.Doubt != nil:
		why = h.Doubt
	case len(h.Journals) > 0: // a journal does not name its server
		why = fmt.Errorf("it contains %s, which may hold the only copy of recent writes", english.Count(len(h.Journals), "write journal"))
	case h.opaque:
		why = g.missingDisks(ctx)
	}
	if why != nil {
		return gate.Unknown(fmt.Errorf("%w; if you are sure that no cluster needs it, add --abandon %s", why, h.id))
	}
	return gate.Clear()
}

// missingDisks fails if a disk that cannot be searched may be one that the cluster is missing.
func (g Guard) missingDisks(ctx context.Context) error {
	status, err := g.status(ctx, g.Env.Cluster)
	if errors.Is(err, errNoCluster) {
		return nil
	} else if err != nil {
		return fmt.Errorf("it cannot be searched, and the cluster does not answer: %w", err)
	}
	why := lacksData(status)
	own, _ := host.ReadServices(g.Env.Layout()) // then no server is accounted for
	for _, c := range status.CS {
		if isDown(c) && !slices.ContainsFunc(own, func(s host.Service) bool { return s.Kind == "cs" && s.ID == uint64(c.ID) }) {
			why = fmt.Sprintf("chunk server %d is down", c.ID)
		}
	}
	if why != "" {
		return fmt.Errorf("it cannot be searched, and %s", why)
	}
	return nil
}

// MayMount fails if another host may have a volume of a claimed disk mounted. Even a second mount
// that is read-only would replay the file system's journal, and corrupt it.
func (g Guard) MayMount(ctx context.Context, claim *drive.Claim, v drive.Volume) error {
	h := surveyVolume(ctx, g.Env, claim, v)
	// Without a record, the mount point that a crash has left is the only evidence.
	g.TakeOver = g.TakeOver || g.wasMounted && h.owner.ID == ""
	if err := g.mayMount(ctx, claim.Disk.Path(), h); err != nil {
		return err
	}
	// The cluster may have kept us waiting, while another host that is booting too went ahead.
	if err := claim.Refresh(ctx); err != nil {
		return err
	}
	if now := searchVolume(ctx, g.Env, claim, v); h.clean && !now.clean || now.owner != h.owner {
		return Refusef("another host has just mounted %s", claim.Disk.Path())
	}
	return nil
}

func (g Guard) mayMount(ctx context.Context, what string, h Holdings) error {
	_, err := refuse(gate.Open(ctx, what, gate.Check{Question: "another host is using " + what,
		Run: func(ctx context.Context) gate.Verdict { return g.judgeMount(ctx, what, h) }}))
	return err
}

// judgeMount does not trust a server that is down to have let go of its disk: it may hang, or be
// cut off from the network. Only the file system itself can show that.
func (g Guard) judgeMount(ctx context.Context, what string, h Holdings) gate.Verdict {
	for _, r := range h.Servers {
		var s standing
		// Without the cluster's answer, the file system decides.
		_, _ = plan.AwaitWithin(ctx, noticeTimeout, func() (_ bool, err error) {
			s, err = g.standingOf(ctx, r)
			return !s.up || !h.clean, err
		})
		if s.up {
			return gate.Needed(errRunning(what, r, s))
		}
	}
	if h.clean || h.ownedHere(g.Env) || g.TakeOver {
		return gate.Clear()
	}
	return gate.Unknown(fmt.Errorf(`%s did not unmount it; run "pstorage disk detach" there, or if that host is powered off, `+
		`was reinstalled or can no longer reach the disk, use "pstorage disk add" or join with --take-over`, h.lastHost()))
}

// RunsOn reports whether the cluster lists the server for a host. It must be the server's cluster.
func (r Resident) RunsOn(h views.HostStatus) bool {
	return slices.ContainsFunc(h.Select(string(r.Role)+"d"), func(d views.HostDaemon) bool { return d.ID == r.ID })
}

// RanElsewhere reports whether a chunk server that this host lists in a directory has last run in
// another place.
func RanElsewhere(c views.CS, dir string) bool {
	hostname, _ := os.Hostname()
	return !Running(dir) && (c.Folder != "" && !host.SameDir(c.Folder, dir) || c.Machine != "" && c.Machine != hostname)
}

// CheckNotMoved fails if a chunk server of a listed disk has moved to another host, which may see
// the same disk. Attach finds that out from the disk itself, unless the other host runs an earlier
// version. It does not wait for the cluster, which may be waiting for this disk.
func (d Disk) CheckNotMoved(ctx context.Context, env *cmdutil.Env) error {
	services, _ := host.ReadServices(discovery.Paths(env.Root(), d.Cluster)) // then none is known to have moved
	services = slices.DeleteFunc(services, func(s host.Service) bool { return s.Kind != "cs" || !host.Within(s.Dir, d.Mount) })
	if len(services) == 0 {
		return nil
	}
	status, _ := ask(ctx, env, d.Cluster, host.StateTimeout)
	for _, c := range status.CS {
		moved := func(s host.Service) bool { return s.ID == uint64(c.ID) && RanElsewhere(c, s.Dir) }
		if c.Status != "dropped" && slices.ContainsFunc(services, moved) && (!isDown(c) || d.mayBeMountedElsewhere(ctx, env)) {
			return Refusef(`chunk server %d has moved to host %s; run "pstorage disk detach %s" here to forget its disk, or if the `+
				`disk is back, "pstorage disk add" with its device`, c.ID, c.HostName(), d.Mount)
		}
	}
	return nil
}

// mayBeMountedElsewhere is false for a disk that Attach will find to be absent or busy.
func (d Disk) mayBeMountedElsewhere(ctx context.Context, env *cmdutil.Env) bool {
	device, v, err := drive.Locate(ctx, d.UUID, d.Mount)
	if err != nil {
		return false
	}
	claim, err := device.Claim(ctx)
	if err != nil {
		return false
	}
	defer claim.Release()
	inner := Detached(env, io.Discard)
	inner.Cluster = d.Cluster
	h := searchVolume(ctx, inner, claim, v)
	return !h.clean && !h.locked && !h.ownedHere(env) // this host may just have a new name
}
