package provision

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/plan"
	"pstorage/cs/drive"
	"pstorage/internal/gate"
)

const (
	// maxContainerSize leaves the 10 GiB that a metadata server should have free.
	maxContainerSize = 16 << 30
	// The container of a cluster is named CLUSTER-metadata.luks.
	containerSuffix, containerExtension = "-metadata", ".luks"
)

// Container returns the file that stands in for the disk, if it exists.
func (d Disk) Container() drive.Container { return drive.Container(d.Mount + containerExtension) }

// MetadataContainer returns the entry, without its UUID, of the encrypted container on the system
// disk. It holds the metadata of a host that has no encrypted SSD.
func MetadataContainer(env *cmdutil.Env) Disk {
	return Disk{Cluster: env.Cluster, Mount: filepath.Join(mountBase(env), env.Cluster+containerSuffix)}
}

// ContainerSteps returns the metadata server's directory in the container, and the steps that
// create and mount the container.
func ContainerSteps(env *cmdutil.Env) (dir string, steps plan.Plan, err error) {
	d := MetadataContainer(env)
	if !d.Container().Exists() {
		if steps, err = d.createContainerSteps(env); err != nil {
			return "", nil, err
		}
	}
	if !d.Mounted() {
		steps = append(steps, plan.Step{Title: fmt.Sprintf("mount %s at %s, now and at boot", d.Container(), d.Mount),
			Run: func(ctx context.Context, _ plan.Progress) error {
				header, err := d.Container().Header(ctx)
				if d.UUID = header.UUID; err != nil {
					return err
				}
				if err := d.Record(env); err != nil {
					return err
				}
				return Explain(d.Attach(ctx, env, diskkey.Of(env, env.Cluster)))
			}})
	}
	return filepath.Join(d.Mount, string(Metadata)), steps, nil
}

func (d Disk) createContainerSteps(env *cmdutil.Env) (plan.Plan, error) {
	var fs unix.Statfs_t
	if err := errors.Join(CheckDMCrypt(), unix.Statfs(existing(d.Mount), &fs)); err != nil {
		return nil, err
	}
	capacity := min(maxContainerSize, fs.Bavail*uint64(fs.Bsize)/2) &^ (1<<20 - 1)
	if capacity < drive.MinSize {
		return nil, Refusef("%s needs %s of free space for the encrypted metadata; free some, or specify a device with --metadata",
			filepath.Dir(d.Mount), size.Format(2*drive.MinSize))
	}
	title := fmt.Sprintf("create the encrypted container %s (%s) for the metadata", d.Container(), size.Format(capacity))
	return plan.Plan{{Title: title, Run: func(ctx context.Context, _ plan.Progress) error {
		keys, err := diskkey.Of(env, env.Cluster).Keys(ctx)
		if err != nil {
			return err
		}
		return Explain(d.Container().Create(ctx, int64(capacity), drive.Options{Filesystem: "ext4", Name: drive.PlainName, Keys: keys}))
	}}}, nil
}

func (d Disk) attachContainer(ctx context.Context, key diskkey.Store) error {
	keys, err := key.Keys(ctx)
	if err != nil {
		return fmt.Errorf("%s is locked: %w", d.Container(), err)
	}
	return d.Container().Mount(ctx, keys, d.Mount)
}

// ReleaseContainer deletes the metadata container if it is mounted and empty.
func ReleaseContainer(ctx context.Context, env *cmdutil.Env) error {
	d := MetadataContainer(env)
	permit, err := gate.Open(ctx, string(d.Container()), emptiness(d.Mount))
	if err != nil || !d.Container().Exists() {
		return nil
	}
	if err := drive.Unmount(d.Mount); err != nil {
		return err
	}
	return errors.Join(d.Forget(env), d.Container().Delete(ctx, permit), drive.RemoveMountPoint(d.Mount), Reload(ctx, env))
}
