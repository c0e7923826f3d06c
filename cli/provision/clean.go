package provision

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/moby/sys/mountinfo"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/notify"
	"pstorage/cli/plan"
	"pstorage/cli/systemd"
	"pstorage/cs"
	"pstorage/cs/drive"
	"pstorage/internal/gate"
	"pstorage/meta"
	"pstorage/meta/trust"
)

// cleaning removes what a host has of a cluster that it has left.
type cleaning struct {
	Guard
	node, cluster uuid.UUID // from the host's certificate, or else the second from a server
	services      []host.Service
	disks         []Disk
}

// CleanSteps returns the steps that delete a retired host's servers and configuration, and free its
// disks. It refuses unless the host is known to be no longer needed.
func CleanSteps(ctx context.Context, env *cmdutil.Env, abandon []string) (steps plan.Plan, err error) {
	c := &cleaning{Env: env, Abandon: abandon}
	if err := c.inspect(ctx); err != nil || c.isClean() {
		return nil, err
	}
	if _, err := c.open(ctx, "this host", c.services...); err != nil {
		return nil, err
	}
	steps = plan.Plan{{Title: "stop the daemons of cluster " + env.Cluster + ", and no longer start them at boot", Run: c.stop}}
	for _, s := range c.services {
		title := fmt.Sprintf("delete %s in %s", Resident{Role: Role(s.Kind), ID: s.ID}.Name(), s.Dir)
		steps = append(steps, plan.Step{Title: title, Destructive: true,
			Run: func(ctx context.Context, progress plan.Progress) error { return c.deleteServer(ctx, s, progress) }})
	}
	for _, d := range c.disks {
		steps = append(steps, plan.Step{Title: "unmount " + d.Mount + ", and mark its disk as unused if it is empty", Destructive: true,
			Run: func(ctx context.Context, progress plan.Progress) error { return c.freeDisk(ctx, d, progress) }})
	}
	l := env.Layout()
	return append(steps, plan.Step{Title: "delete the state in " + l.Lib + " and the configuration in " + l.Etc, Destructive: true, Run: c.deleteRecords}), nil
}

func (c *cleaning) inspect(ctx context.Context) (err error) {
	if err := c.Env.NeedCluster(); err != nil {
		return err
	}
	if own, err := trust.NewFile(c.Env.Layout(), slog.New(slog.DiscardHandler)).Credentials(); err == nil {
		c.node, c.cluster = own.Identity.Node, own.Identity.Cluster
	}
	if c.services, err = host.ReadServices(c.Env.Layout()); err != nil {
		return err
	}
	if c.disks, err = Disks(c.Env); err != nil {
		return err
	}
	c.disks = slices.DeleteFunc(c.disks, func(d Disk) bool { return d.Cluster != c.Env.Cluster })
	for _, s := range c.services {
		if r, _ := residentOf(s.Dir); c.cluster == uuid.Nil { // the gate reports damage
			c.cluster = r.ClusterID
		}
		d, err := DiskOf(c.Env, s.Dir)
		if err != nil {
			return err
		}
		if d.Mount != "" && d.UUID == "" && !slices.Contains(c.disks, d) {
			c.disks = append(c.disks, d)
		}
	}
	for _, d := range c.disks {
		c.services = append(c.services, setAside(ctx, d.Mount)...)
	}
	return nil
}

// setAside returns the metadata servers below a directory that join has replaced.
func setAside(ctx context.Context, root string) (all []host.Service) {
	for _, r := range Search(ctx, root).Servers {
		if s := r.service(root); isSetAside(s) {
			all = append(all, s)
		}
	}
	return all
}

// SetAsideSuffix is added to the directory of a metadata server that its cluster has removed.
func SetAsideSuffix(id uint64) string { return fmt.Sprint(".removed-", id) }

func isSetAside(s host.Service) bool {
	return s.Kind == string(Metadata) && strings.HasSuffix(s.Dir, SetAsideSuffix(s.ID))
}

func (r Resident) service(root string) host.Service {
	return host.Service{Kind: string(r.Role), ID: r.ID, Dir: filepath.Join(root, r.Dir)}
}

func (c *cleaning) isClean() bool {
	return len(c.services)+len(c.disks)+len(c.configuration()) == 0 && !cmdutil.IsDir(c.Env.Layout().Lib)
}

// configuration returns the cluster's known files except the disk key. That may be the last copy,
// and so may any other file, such as one that a key command reads.
func (c *cleaning) configuration() (paths []string) {
	l := c.Env.Layout()
	own := []string{filepath.Base(l.BootstrapList()), filepath.Base(host.ServicesFile(l)), notify.FileName, trust.FileName, trust.FileName + ".lock"}
	entries, _ := os.ReadDir(l.Etc) // it need not exist
	for _, e := range entries {
		if slices.Contains(own, host.FinalName(e.Name())) {
			paths = append(paths, filepath.Join(l.Etc, e.Name()))
		}
	}
	return paths
}

// open opens the gate for something of this host that has the data of some servers.
func (c *cleaning) open(ctx context.Context, subject string, services ...host.Service) (gate.Permit, error) {
	status, err := c.status(ctx, c.Env.Cluster)
	if id, _ := uuid.Parse(status.ClusterID); err == nil && c.cluster != uuid.Nil && id != c.cluster {
		err = errors.New("the cluster that answers is another one with the same name")
	}
	var checks []gate.Check
	for _, s := range services {
		checks = append(checks, gate.Check{Question: "the server in " + s.Dir + " is still needed",
			Run: func(ctx context.Context) gate.Verdict { return c.judgeService(ctx, s, err) }})
	}
	return refuse(gate.Open(ctx, subject, gate.Check{Question: "this host has left cluster " + c.Env.Cluster,
		Run: func(ctx context.Context) gate.Verdict { return c.judgeHost(ctx, err) }}, checks...))
}

// unknown is the verdict if the cluster cannot be asked, and the host's own files prove nothing.
func (c *cleaning) unknown(why error) gate.Verdict {
	if c.abandons(c.cluster) {
		return gate.Clear()
	}
	return gate.Unknown(fmt.Errorf(`%w; if the cluster no longer exists, or "pstorage stat" on one of its hosts shows that it is `+
		`healthy without this host, add --abandon %s`, why, c.cluster))
}

func (c *cleaning) judgeHost(ctx context.Context, unasked error) gate.Verdict {
	if errors.Is(unasked, trust.ErrRevoked) {
		return gate.Clear()
	} else if unasked != nil {
		return c.unknown(unasked)
	}
	me, errMe := c.Env.Admin().ThisHost()
	all, errAll := c.Env.Admin().HostStatuses(ctx)
	if err := errors.Join(errMe, errAll); err != nil {
		return gate.Unknown(err)
	}
	for _, h := range all {
		if slices.Contains(h.Certificates, c.node.String()) || c.node == uuid.Nil && (h.Name == me.Name || h.Name == me.Shown) {
			return gate.Needed(fmt.Errorf(`this host is still part of cluster %s; run "pstorage host remove %s" first`, c.Env.Cluster, h.ID))
		}
	}
	return gate.Clear()
}

func (c *cleaning) judgeService(ctx context.Context, s host.Service, unasked error) gate.Verdict {
	r, err := residentOf(s.Dir)
	switch {
	case err != nil:
		return c.unknown(err)
	case r.ID == 0: // it has no data here
		return gate.Clear()
	case r.ClusterID != c.cluster, unasked == nil:
		return c.judgeServer(ctx, s.Dir, Holdings{}, r)
	case errors.Is(unasked, trust.ErrRevoked) && c.wasRemoved(s):
		return gate.Clear()
	}
	return c.unknown(fmt.Errorf("%s has no record of an orderly removal, and this host cannot ask the cluster", r.Name()))
}

// wasRemoved reports whether a server's own files show that it has left. A revoked certificate
// does not: a host can be revoked while it has the last replicas.
func (c *cleaning) wasRemoved(s host.Service) bool {
	if s.Kind == string(Metadata) {
		id, _ := meta.IdentityOf(s.Dir) // then it is not known to be removed
		return id.Removed || isSetAside(s)
	}
	has, err := hasChunks(s.Dir)
	return err == nil && !has
}

func (c *cleaning) stop(ctx context.Context, _ plan.Progress) error {
	if _, err := c.open(ctx, "this host", c.services...); err != nil {
		return err
	}
	err := errors.Join(host.ReleaseUnits(ctx, c.Env), terminate(ctx, filepath.Join(c.Env.Layout().Lib, "targetd")))
	for _, s := range c.services {
		if s.Kind == string(ChunkServer) {
			err = errors.Join(err, Stop(ctx, c.Env, systemd.ChunkServer(s.Dir), s.Dir))
		} else {
			err = errors.Join(err, terminate(ctx, s.Dir))
		}
	}
	return err
}

func (c *cleaning) deleteServer(ctx context.Context, s host.Service, progress plan.Progress) error {
	permit, err := c.open(ctx, s.Dir, s)
	if err != nil {
		return err
	}
	if Running(s.Dir) {
		return Refusef("its daemon is still running; stop it")
	}
	// What an interrupted command has left of a chunk server is known by its names.
	if r, err := residentOf(s.Dir); r.ID == 0 && err == nil && (s.Kind == string(Metadata) || !cmdutil.IsDir(s.Dir)) {
		progress("it is missing, so nothing is deleted")
		return nil
	}
	if s.Kind == string(ChunkServer) {
		if info, _ := cs.Journal(s.Dir); info != nil {
			if err := cs.DropJournal(s.Dir); err != nil {
				progress("its write journal in %s remains: %v", info.Dir, err)
			}
			_ = os.Remove(info.Dir) // it may be a mount point
		}
	}
	return deleteOwnFiles(permit, s)
}

// deleteOwnFiles leaves other servers and files in the directory. The subdirectories with the data
// go before the identity, by which a repeated command judges them.
func deleteOwnFiles(permit gate.Permit, s host.Service) error {
	entries, err := os.ReadDir(s.Dir)
	if err = errors.Join(err, permit.Covers(s.Dir)); err != nil {
		return err
	}
	for _, dirs := range []bool{true, false} {
		for _, e := range entries {
			path := filepath.Join(s.Dir, e.Name())
			own := host.IsChunkServerFile(e.Name())
			if s.Kind == string(Metadata) {
				own = host.IsMetadataFile(e.Name())
			}
			if own && e.IsDir() == dirs {
				if err := os.RemoveAll(path); err != nil {
					return err
				}
			}
		}
	}
	_ = os.Remove(s.Dir) // it may be a mount point, or have other files
	return nil
}

func (c *cleaning) freeDisk(ctx context.Context, d Disk, progress plan.Progress) error {
	left := Search(ctx, d.Mount)
	if len(left.Journals) > 0 || slices.ContainsFunc(left.Servers, func(r Resident) bool { return r.ClusterID != c.cluster }) {
		progress("it stays mounted, because another server's data or write journal is on it")
		return nil
	}
	device := drive.MountedDisk(d.Mount)
	header, encrypted := d.Header(ctx)
	permit, notEmpty := gate.Open(ctx, header.UUID, emptiness(d.Mount))
	switch {
	case notEmpty != nil:
		progress("the data on the disk is kept: %v", notEmpty)
	case d.Container().Exists():
		return ReleaseContainer(ctx, c.Env)
	case encrypted:
		if err := header.Erase(ctx, permit); err != nil {
			return err
		}
	}
	warnings, err := d.Release(ctx, c.Env, false)
	if c.Env.Warn(warnings); err != nil || notEmpty != nil || device == "" {
		return err
	}
	if err := c.markUnused(ctx, device); err != nil {
		progress("%s is not marked as unused: %v", device.Path(), err)
	}
	return nil
}

// markUnused lets disk add take a disk that pstorage has prepared without asking.
func (c *cleaning) markUnused(ctx context.Context, device drive.Disk) error {
	claim, err := device.Claim(ctx)
	if err != nil {
		return err
	}
	defer claim.Release()
	permit, err := c.Format(ctx, claim, Survey(ctx, c.Env, claim))
	if err != nil {
		return err
	}
	i := slices.IndexFunc(claim.Content.Volumes, drive.Volume.Prepared)
	if i < 0 || claim.Content.Table != "gpt" {
		return errors.New("pstorage has not partitioned it")
	}
	return claim.MarkUnused(ctx, permit, claim.Content.Volumes[i])
}

func (c *cleaning) deleteRecords(ctx context.Context, progress plan.Progress) error {
	l := c.Env.Layout()
	lib, err := filepath.Abs(l.Lib)
	if err != nil {
		return err
	}
	if mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(resolved(lib))); err != nil {
		return err
	} else if len(mounts) > 0 {
		return Refusef("%s is a mount point; unmount it", mounts[0].Mountpoint)
	}
	var unlisted []host.Service // such as the directory of a metadata server that was replaced
	for _, r := range Search(ctx, lib).Servers {
		unlisted = append(unlisted, r.service(lib))
	}
	permit, err := c.open(ctx, lib, unlisted...)
	if err != nil {
		return err
	}
	err = DeleteDir(permit, lib)
	// The certificate goes last, because a repeated command needs it to learn of the revocation.
	certificate := filepath.Join(l.Etc, trust.FileName)
	for _, path := range append(slices.DeleteFunc(c.configuration(), func(p string) bool { return p == certificate }), certificate) {
		if err == nil {
			err = os.RemoveAll(path)
		}
	}
	if err != nil {
		return err
	}
	if HasKey(c.Env) {
		progress("the disk key stays in %s; delete it once you are sure that another copy exists", l.Etc)
	} else if err := os.Remove(l.Etc); errors.Is(err, fs.ErrExist) {
		progress("%s stays, because it contains other files", l.Etc)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return Reload(ctx, c.Env)
}
