package disk

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/cli/systemd"
	"pstorage/cs"
	"pstorage/cs/drive"
	"pstorage/cs/luks"
)

// oldDisk is a chunk server that is leaving, with what this host has for it.
type oldDisk struct {
	env   *cmdutil.Env
	id    uint32
	state views.CS
	// unknown: recovered metadata lacks the server, so its replicas may be the only ones.
	unknown bool

	dir      string          // empty: the server is not listed on this host
	mount    string          // of its disk; empty: it has only a directory
	uuid     string          // in disks.list; empty: it is not listed
	metadata *metadataServer // that stays on the disk; nil: none
	services []host.Service  // of this host, when the plan was made

	dropped   bool   // the plan drops the server without draining it
	lost      uint64 // chunks whose loss the user has accepted
	hint      string // what to do if the server cannot be drained
	warnings  []string
	leavesDir bool // the plan does not remove dir
}

// printWarnings follows the last step, so that its advice on the directory is current.
func (d *oldDisk) printWarnings(ctx context.Context) {
	if d.leavesDir {
		if why := provision.WhyKeepDropped(ctx, d.env); why != "" {
			d.warn("keep %s, because %s", d.dir, why)
		} else {
			d.warn("you can now delete %s", d.dir)
		}
	}
	d.env.Warn(d.warnings)
}

func (d *oldDisk) warn(format string, args ...any) {
	d.warnings = append(d.warnings, fmt.Sprintf(format, args...))
}

func findOld(ctx context.Context, env *cmdutil.Env, argument string) (*oldDisk, error) {
	id, err := parseID(argument)
	if err != nil {
		return nil, err
	}
	status, err := clusterStatus(ctx, env)
	if err != nil {
		return nil, err
	}
	d := &oldDisk{env: env, id: id, state: views.CS{Status: "dropped"}, hint: `add a disk first, or use "pstorage disk replace"`}
	services, err := host.ReadServices(env.Layout())
	if err != nil {
		return nil, err
	}
	d.services = services
	if i := slices.IndexFunc(services, func(s host.Service) bool { return s.Kind == "cs" && s.ID == uint64(id) && !isForeign(s, status) }); i >= 0 {
		d.dir = services[i].Dir
	}
	i := slices.IndexFunc(status.CS, func(s views.CS) bool { return s.ID == id })
	if i >= 0 {
		d.state = status.CS[i]
	} else if d.dir == "" {
		return nil, cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf(`chunk server %d does not exist; "pstorage disk list" shows the IDs of the disks with chunks`, id))
	} else {
		d.unknown = true
	}
	if d.dir == "" {
		return d, nil
	}
	if err := d.findMount(); err != nil || d.mount == "" {
		return d, err
	}
	d.metadata, err = localMetadata(env, status, d.mount)
	if d.metadata != nil && !d.metadata.isMember() && d.isReadable() {
		d.metadata = nil // the administrator has removed it, not an interrupted command
	}
	return d, err
}

// isForeign reports whether a chunk server is left over from an earlier cluster of the same name,
// whose IDs the present one uses again.
func isForeign(s host.Service, status views.Status) bool {
	id, err := cs.LoadIdentity(s.Dir)
	return err == nil && !provision.InCluster(status, id)
}

func (d *oldDisk) findMount() error {
	disk, err := provision.DiskOf(d.env, d.dir)
	d.mount, d.uuid = disk.Mount, disk.UUID
	return err
}

func (d *oldDisk) disk() provision.Disk { return provision.Disk{UUID: d.uuid, Mount: d.mount} }

// hasMoved reports whether only the records of the server are left on this host. One that is down
// and has its data here may just have seen this host under another name.
func (d *oldDisk) hasMoved() bool {
	if d.dir == "" || !d.isMember() || !provision.RanElsewhere(d.state, d.dir) {
		return false
	}
	_, err := cs.LoadIdentity(d.dir)
	return d.isUp() || err != nil
}

// lostMetadataSteps removes a metadata server that has failed together with the disk.
func (d *oldDisk) lostMetadataSteps() (plan.Plan, error) {
	m := d.metadata
	if m == nil || m.isUp() || d.isReadable() || host.ClusterName(m.Dir) != "" && d.state.Status != "failing" {
		return nil, nil
	}
	d.metadata = nil
	if m.isMember() {
		d.warn(replaceMetadataAdvice)
	}
	retire, err := m.retireSteps()
	return append(retire, forgetStep(d.env, m.Service)), err
}

// isOn reports whether a target is the server's own device, or has taken its name.
func (d *oldDisk) isOn(ctx context.Context, target string) bool {
	device, err := drive.Find(target)
	if err != nil || d.mount == "" {
		return false
	}
	content, _ := device.Probe(ctx) // the plan for the new disk reports errors
	_, listed := content.Volume(d.uuid)
	naming, _ := provision.Fstab(d.env).Naming(device, content)
	mounting, _ := provision.Fstab(d.env).Mounting(d.mount)
	inFstab := slices.ContainsFunc(naming, func(r drive.Reference) bool { return slices.Contains(mounting, r.Line) })
	return listed && d.uuid != "" || inFstab || drive.MountedDisk(d.mount) == device
}

// otherContent names something on the disk that has to stay; empty: there is nothing.
func (d *oldDisk) otherContent() string {
	if d.metadata != nil && d.metadata.isMember() {
		return fmt.Sprintf("metadata server %d", d.metadata.ID)
	}
	services, _ := host.ReadServices(d.env.Layout()) // findOld has reported errors
	for _, s := range services {
		if s.Kind == "cs" && s.Dir != d.dir && host.Within(s.Dir, d.mount) {
			return fmt.Sprintf("chunk server %d", s.ID)
		}
	}
	entries, _ := os.ReadDir(d.mount) // a failed disk has nothing to keep
	for _, entry := range entries {
		path := filepath.Join(d.mount, entry.Name())
		isServer := path == d.dir || d.mount == d.dir && host.IsChunkServerFile(entry.Name())
		isPlanned := slices.ContainsFunc(d.services, func(s host.Service) bool { return s.Kind == "mds" && s.Dir == path })
		if !isServer && !isPlanned && entry.Name() != "lost+found" {
			return path
		}
	}
	return ""
}

// releaseSteps stops the server of this host, and gives up its disk.
func (d *oldDisk) releaseSteps(ctx context.Context) (steps plan.Plan) {
	if d.dir == "" {
		return nil
	}
	steps = plan.Plan{{Title: fmt.Sprintf("stop chunk server %d", d.id), Run: d.stop}}
	if d.state.Journal > 0 && d.isReadable() && !d.dropped { // it is drained, so the journal holds nothing that is needed
		steps = append(steps, plan.Step{Title: "delete its write journal", Run: d.dropJournal})
	}
	if d.mount == "" {
		d.leavesDir = cmdutil.IsDir(d.dir)
		return steps
	}
	if others := d.otherContent(); others != "" {
		d.warn("%s stays mounted because it also contains %s", d.mount, others)
		return steps
	}
	steps = append(steps, plan.Step{Title: "check that nothing else is on " + d.mount, Run: d.checkUnused})
	if header, found := d.disk().Header(ctx); found && d.lost == 0 && !d.unknown {
		steps = append(steps, plan.Step{Title: "erase the key slots of " + header.Path, Destructive: true,
			Run: func(ctx context.Context, _ plan.Progress) error { return d.erase(ctx, header) }})
	} else if d.isMember() && provision.HasKey(d.env) {
		d.warn("the old disk was not erased; sanitize it, or if it was encrypted, rotate and prune the disk key")
	}
	return append(steps, plan.Step{Title: "unmount " + d.mount + ", and no longer mount it at boot", Run: d.unmount})
}

func (d *oldDisk) dropJournal(context.Context, plan.Progress) error {
	if err := cs.DropJournal(d.dir); err != nil {
		d.warn("the write journal of chunk server %d was not deleted: %v", d.id, err)
	}
	return nil
}

// checkUnused repeats the check of the plan, which may be hours old after a drain.
func (d *oldDisk) checkUnused(context.Context, plan.Progress) error {
	if others := d.otherContent(); others != "" {
		return provision.Refusef("it now also contains %s", others)
	}
	return nil
}

func (d *oldDisk) stop(ctx context.Context, progress plan.Progress) error {
	if provision.Managed(ctx, d.env) || !d.isReadable() { // a server on a failed disk never learns that it was dropped
		return provision.Stop(ctx, d.env, systemd.ChunkServer(d.dir), d.dir)
	}
	return plan.Await(ctx, func() (bool, error) {
		running := provision.Running(d.dir)
		if running {
			progress("waiting for the daemon in %s to exit; stop it if it does not", d.dir)
		}
		return !running, nil
	})
}

func (d *oldDisk) erase(ctx context.Context, header luks.Device) error {
	permit, err := provision.Guard{Env: d.env}.Erase(ctx, header.UUID, d.mount)
	if err != nil {
		d.warn("the key slots of %s were kept, because its data may still be needed; check the cluster, and rotate and prune the disk key", header.Path)
		return nil
	}
	if err = header.Erase(ctx, permit); err != nil && !d.isUp() {
		d.warn("cannot erase the key slots of the failed disk: %v; rotate and prune the disk key", err)
		return nil
	}
	return err
}

func (d *oldDisk) unmount(ctx context.Context, _ plan.Progress) error {
	warnings, err := d.disk().Release(ctx, d.env, !d.isUp())
	d.warnings = append(d.warnings, warnings...)
	return err
}

// forgetSteps removes the server from this host's list.
func (d *oldDisk) forgetSteps() plan.Plan {
	if d.dir == "" {
		return nil
	}
	return plan.Plan{forgetStep(d.env, host.Service{Kind: "cs", ID: uint64(d.id), Dir: d.dir})}
}

// metadataSteps brings a metadata server on the old disk to the device of a new chunk server.
func (d *oldDisk) metadataSteps(ctx context.Context, serverDir string, isDevice bool) (plan.Plan, error) {
	if !isDevice {
		return nil, nil
	}
	m := d.metadata
	if m == nil {
		services, err := host.ReadServices(d.env.Layout())
		if !slices.ContainsFunc(services, func(s host.Service) bool { return s.Dir == metadataBeside(serverDir) }) {
			return nil, err
		}
		return resumeMetadata(ctx, d.env, metadataBeside(serverDir)), nil // an interrupted command has put it there
	}
	d.metadata = nil
	// Data that can be read is moved, which also works for a cluster's only metadata server.
	if m.isMember() && (m.isUp() || d.isReadable()) {
		return m.moveSteps(ctx, metadataBeside(serverDir))
	}
	retire, err := m.retireSteps()
	return append(retire, m.recreateSteps(serverDir)...), err
}
