package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/cli/systemd"
	"pstorage/cs"
	"pstorage/cs/drive"
	"pstorage/internal/english"
)

const replaceMetadataAdvice = `run "pstorage join" on this host to replace its metadata server`

// localDisk is what this host has recorded for a disk of any kind, which may be dead or absent.
type localDisk struct {
	provision.Disk // zero: a server has only a directory
	env            *cmdutil.Env
	name           string         // as the user has given it
	services       []host.Service // on it
	warnings       []string
}

// findLocal finds a disk by the ID of its chunk server, or by its mount point, its device or the
// directory of a server.
func findLocal(ctx context.Context, env *cmdutil.Env, name string) (*localDisk, error) {
	if err := env.NeedCluster(); err != nil {
		return nil, err
	}
	services, err := host.ReadServices(env.Layout())
	if err != nil {
		return nil, err
	}
	path, _ := filepath.Abs(name) // then it matches nothing
	i := slices.IndexFunc(services, func(s host.Service) bool {
		return isID(name) && s.Kind == "cs" && fmt.Sprint(s.ID) == name || !isID(name) && s.Dir == path
	})
	l := &localDisk{env: env, name: name}
	if i >= 0 {
		l.services = services[i : i+1]
		l.Disk, err = provision.DiskOf(env, services[i].Dir)
	} else if !isID(name) {
		l.Disk, err = diskAt(ctx, env, path)
	}
	switch {
	case err != nil:
		return nil, err
	case l.Cluster != "" && l.Cluster != env.Cluster:
		return nil, provision.Refusef("%s belongs to cluster %s; select that with -c", name, l.Cluster)
	case l.Mount != "":
		l.services = slices.DeleteFunc(services, func(s host.Service) bool { return !host.Within(s.Dir, l.Mount) })
	case i < 0:
		return nil, cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf(`%s is not a disk of this host; "pstorage disk list" shows the IDs and mount points`, name))
	}
	return l, nil
}

// diskAt returns the disk with a mount point or device file, or the zero value.
func diskAt(ctx context.Context, env *cmdutil.Env, path string) (provision.Disk, error) {
	disks, err := provision.Disks(env)
	mounts := []string{path}
	if device, err := drive.Find(path); err == nil {
		all, _ := device.Mounts() // a dead disk may have neither mounts nor content
		for _, m := range all {
			mounts = append(mounts, m.Dir)
		}
		content, _ := device.Probe(ctx)
		if listed, _, found, _ := provision.Listed(env, content); found {
			return listed, listed.CheckNotCopy(device)
		}
	}
	for _, mount := range mounts {
		if i := slices.IndexFunc(disks, func(d provision.Disk) bool { return d.Mount == mount }); i >= 0 {
			return disks[i], nil
		}
		if provision.Fstab(env).Added(mount) {
			return provision.Disk{Mount: mount}, nil
		}
	}
	return provision.Disk{}, err
}

func (l *localDisk) of(role provision.Role) []host.Service {
	return slices.DeleteFunc(slices.Clone(l.services), func(s host.Service) bool { return s.Kind != string(role) })
}

// remove gives up a disk without a chunk server. It erases nothing.
func (l *localDisk) remove(ctx context.Context, how plan.Options) error {
	var steps plan.Plan
	if len(l.services) > 0 {
		status, err := clusterStatus(ctx, l.env)
		if err != nil {
			return err
		}
		for _, s := range l.services {
			m, err := localMetadata(l.env, status, s.Dir)
			if err != nil {
				return err
			}
			if m.isUp() {
				return errMetadataStays(l.name, m)
			}
			retire, err := m.retireSteps()
			if steps = append(steps, retire...); err != nil {
				return err
			} else if m.isMember() {
				l.warnings = append(l.warnings, replaceMetadataAdvice)
			}
		}
	}
	return l.leave(ctx, steps, how, "removed")
}

func errMetadataStays(name string, m *metadataServer) error {
	return provision.Refusef(`%s holds metadata server %d; move that first with "pstorage disk add DEVICE --metadata"`, name, m.ID)
}

// leave runs some steps, and then unmounts the disk and forgets it with its servers.
func (l *localDisk) leave(ctx context.Context, steps plan.Plan, how plan.Options, done string) error {
	if l.Mount != "" {
		var found provision.Holdings
		failed := !l.Mounted() || rejectsWrites(l.Mount)
		if !failed {
			found = provision.Search(ctx, l.Mount)
		}
		if n := len(found.Journals); n > 0 {
			return provision.Refusef(`%s holds %s; run "pstorage configure-cs -d" for each of their servers first, and delete the `+
				"journals of dropped servers", l.Mount, english.Count(n, "write journal"))
		}
		steps = append(steps, plan.Step{Title: "unmount " + l.Mount + ", and no longer mount it at boot",
			Run: func(ctx context.Context, _ plan.Progress) error { return l.unmount(ctx, failed) }})
	}
	for _, s := range l.services {
		steps = append(steps, forgetStep(l.env, s))
	}
	if err := steps.Run(ctx, l.env, how); err != nil || how.DryRun {
		return err
	}
	l.env.Warn(l.warnings)
	return l.env.Print(leftDisk{l.Mount, append([]host.Service{}, l.services...)}, "disk %s was %s", l.name, done)
}

// rejectsWrites reports whether a mounted file system has failed. Reading cannot show that, because
// the cache outlasts a disk, and a working disk can have damaged files.
func rejectsWrites(mount string) bool {
	file, err := os.OpenFile(mount, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	if err == nil {
		_, err = file.Write([]byte{0})
		err = errors.Join(err, file.Sync(), file.Close())
	}
	faults := []error{unix.EIO, unix.EROFS, unix.EUCLEAN, unix.EBADMSG, unix.ENXIO, unix.ENODEV}
	return slices.ContainsFunc(faults, func(fault error) bool { return errors.Is(err, fault) })
}

// leftDisk is the result of a command after which this host no longer has a disk.
type leftDisk struct {
	Mount   string         `json:"mount,omitempty"`
	Servers []host.Service `json:"servers"`
}

func (l *localDisk) unmount(ctx context.Context, failed bool) error {
	services, err := host.ReadServices(l.env.Layout())
	if err != nil {
		return err
	}
	for _, s := range services {
		if s.Kind != "cs" || host.Within(s.Dir, l.Mount) {
			continue
		}
		if info, _ := cs.Journal(s.Dir); info != nil && host.Within(info.Dir, l.Mount) { // a running server does not say
			l.warnings = append(l.warnings, fmt.Sprintf(`chunk server %d needs its write journal in %s; if that is lost, run `+
				`"pstorage configure-cs -r %s -d --force"`, s.ID, info.Dir, s.Dir))
		}
	}
	if l.Container().Exists() {
		l.warnings = append(l.warnings, fmt.Sprintf("you can now delete %s", l.Container()))
	}
	warnings, err := l.Release(ctx, l.env, failed)
	if l.warnings = append(l.warnings, warnings...); err != nil {
		return err
	}
	return provision.Reload(ctx, l.env)
}

func forgetStep(env *cmdutil.Env, s host.Service) plan.Step {
	name := provision.Resident{Role: provision.Role(s.Kind), ID: s.ID}.Name()
	return plan.Step{Title: "remove " + name + " from this host's services", Run: func(ctx context.Context, _ plan.Progress) error {
		if s.Kind == "cs" && provision.Managed(ctx, env) { // the unit of a server without its disk restarts for ever
			if err := systemd.Stop(ctx, systemd.ChunkServer(s.Dir)); err != nil {
				return err
			}
			systemd.Forget(ctx, systemd.ChunkServer(s.Dir))
		}
		if _, err := host.ForgetService(env.Layout(), s.Dir); err != nil {
			return err
		}
		return provision.Reload(ctx, env)
	}}
}
