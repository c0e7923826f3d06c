package provision

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cs"
	"pstorage/cs/drive"
)

// Target is the plan for one device or directory.
type Target struct {
	Mount   string    // for a directory, its absolute path
	Steps   plan.Plan // that format and mount it
	Servers []string  // directories of its chunk servers; none on a disk with write journals

	resumes bool  // it has servers already
	journal error // set for a disk with write journals: the refusal if it comes without their servers
}

// PlanTargets plans the disks for servers of a role. Their Steps must all run before ServerSteps,
// which gets the same options, because one disk may have the journal of another.
func PlanTargets(ctx context.Context, env *cmdutil.Env, targets []string, role Role, o *Options) (all []Target, err error) {
	if err := o.complete(env); err != nil {
		return nil, err
	}
	for _, target := range targets {
		t, err := planTarget(ctx, env, target, role, *o)
		if err != nil {
			return nil, Explain(err)
		}
		if all = append(all, t); t.journal != nil {
			o.journalDisks = append(o.journalDisks, target)
		} else if t.resumes {
			o.resumed = append(o.resumed, t.Servers...)
		}
	}
	for _, t := range all {
		if t.journal != nil && !slices.ContainsFunc(all, func(t Target) bool { return t.resumes }) {
			return nil, t.journal
		}
	}
	return all, nil
}

func planTarget(ctx context.Context, env *cmdutil.Env, target string, role Role, o Options) (Target, error) {
	if !IsDevice(target) {
		dir, err := checkDirectory(ctx, env, target, o)
		r, _ := residentOf(dir) // ServerSteps reports damage
		return Target{Mount: dir, Servers: []string{dir}, resumes: r.ID != 0}, err
	}
	p, err := newPreparation(env, target, o)
	if err != nil {
		return Target{}, err
	}
	return p.plan(ctx, role)
}

// IsDevice reports whether a target names a device. A mistyped device is not taken for a new
// directory.
func IsDevice(target string) bool {
	path, _ := filepath.Abs(target)
	if host.Within(path, "/dev") && !host.Within(path, "/dev/shm") {
		return true
	}
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeDevice != 0
}

// kernelName matches what the kernel calls disks and their partitions.
var kernelName = regexp.MustCompile(`^((sd|vd|xvd|hd)[a-z]{1,2}\d*|(nvme\d+n|mmcblk|loop|md|nbd|dm-|pmem)\d+(p\d+)?)$`)

// meansDevice returns the device that a target was probably meant to be; empty: it is a directory.
func meansDevice(target, dir string) string {
	name := filepath.Base(dir)
	if !filepath.IsAbs(target) && !strings.HasPrefix(target, ".") {
		for _, prefix := range []string{"/", "/dev", "/dev/mapper", "/dev/disk/by-id", "/dev/disk/by-path"} {
			if info, err := os.Stat(filepath.Join(prefix, target)); err == nil && info.Mode().Type() == os.ModeDevice {
				return filepath.Join(prefix, target)
			}
		}
	}
	stray := target == name || filepath.Dir(dir) == "/" || !cmdutil.IsDir(filepath.Dir(dir)) // as in /dve/sdb
	if stray && !cmdutil.IsDir(dir) && kernelName.MatchString(name) {
		return "/dev/" + name
	}
	return ""
}

func checkDirectory(ctx context.Context, env *cmdutil.Env, target string, o Options) (string, error) {
	dir, err := filepath.Abs(target)
	if err != nil {
		return "", err
	}
	if device := meansDevice(target, dir); device != "" {
		return "", cmdutil.Usagef("%s looks like the name of a disk; specify %s, or for a directory, create it and give its absolute path", target, device)
	}
	if target == "" || !cmdutil.IsDir(existing(dir)) || strings.Contains(target, "=") && !strings.Contains(target, "/") {
		return "", cmdutil.Usagef("%q is neither a disk nor a directory", target)
	}
	if o.Encrypt && !IsEncrypted(env, dir) {
		return "", cmdutil.Usagef("%s is not on an encrypted file system; specify a whole disk, or a directory on dm-crypt", dir)
	}
	return dir, cmp.Or(checkVisible(ctx, env, dir), checkMounted(env, dir), checkOutsideStores(dir))
}

// checkOutsideStores refuses a directory in a chunk server's store, with which it would be deleted.
func checkOutsideStores(dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	for at := resolved(dir); at != "/"; at = filepath.Dir(at) {
		server := filepath.Dir(at)
		if chunks := cs.ChunksDir(server); filepath.Dir(chunks) == at && cmdutil.IsDir(chunks) {
			return Refusef("%s belongs to the chunk server in %s; specify a directory outside it", at, server)
		}
	}
	return nil
}

// checkMounted refuses a new directory below the mount point of a disk that is not mounted. It
// would fill the system disk, and the next mount would hide it.
func checkMounted(env *cmdutil.Env, dir string) error {
	if r, _ := residentOf(dir); r.ID != 0 { // ServerSteps reports damage
		return nil
	}
	dir, errPath := filepath.Abs(dir)
	disks, errDisks := Disks(env)
	if err := errors.Join(errPath, errDisks); err != nil {
		return err
	}
	for at := resolved(dir); at != "/"; at = filepath.Dir(at) {
		if mounted, _, err := drive.MountState(at); mounted || err != nil {
			return err
		}
		lines, err := Fstab(env).Mounting(at)
		if err != nil {
			return err
		}
		if len(lines) > 0 || slices.ContainsFunc(disks, func(d Disk) bool { return d.Mount == at }) {
			return Refusef("the disk of %s is not mounted; mount it first", at)
		}
	}
	return nil
}

// checkVisible refuses a directory that the server's unit could not see.
func checkVisible(ctx context.Context, env *cmdutil.Env, dir string) error {
	dir, _ = filepath.Abs(dir) // then it is the root
	if err := host.CheckVisible(dir, resolved(dir)); err != nil && Managed(ctx, env) && !Running(dir) {
		return cmdutil.Usagef("%w; choose another directory, such as one below /pstorage", err)
	}
	return nil
}

// resolved returns an absolute path, which need not exist, as the kernel lists mounts.
func resolved(path string) string {
	known := existing(path)
	if real, err := filepath.EvalSymlinks(known); err == nil {
		return filepath.Join(real, path[len(known):])
	}
	return path
}
