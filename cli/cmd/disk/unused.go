package disk

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/cli/provision"
	"pstorage/cs/drive"
)

// probeTimeout is how long the list waits for disks that hang.
const probeTimeout = 30 * time.Second

// unusedDisk is a disk that nothing on this host uses.
type unusedDisk struct {
	Device string `json:"device"`
	Model  string `json:"model,omitempty"`
	Size   uint64 `json:"size"`
	// State is empty, data, pstorage (it has our label) or unreadable.
	State   string `json:"state"`
	Content string `json:"content"`
}

func listUnused(ctx context.Context, env *cmdutil.Env) error {
	disks, err := drive.List()
	if err != nil {
		return err
	}
	all, err := unusedAmong(ctx, env, disks)
	return cmdutil.Show(env, all, provision.Explain(err), func(w io.Writer, all []unusedDisk) error {
		return print.List(w, []string{"DEVICE", "MODEL", ">SIZE", "STATE", "CONTENT"}, all, func(d unusedDisk) []string {
			return []string{d.Device, cmp.Or(d.Model, "-"), size.Format(d.Size), d.State, d.Content}
		})
	})
}

// unusedAmong examines the disks in parallel, so that one that hangs hides no other.
func unusedAmong(ctx context.Context, env *cmdutil.Env, disks []drive.Disk) ([]unusedDisk, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, probeTimeout, errors.New("the disk does not respond"))
	defer cancel()
	type probe struct {
		content drive.Content
		err     error
	}
	disks = slices.DeleteFunc(disks, func(d drive.Disk) bool {
		_, err := os.Stat(d.Path()) // a container sees disks that it has no access to
		return err != nil || d.CheckFit() != nil
	})
	probes := make([]chan probe, len(disks))
	for i, d := range disks {
		probes[i] = make(chan probe, 1)
		go func() {
			content, err := d.Idle(ctx)
			probes[i] <- probe{content, err}
		}()
	}
	all := []unusedDisk{}
	for i, d := range disks {
		var p probe
		select {
		case p = <-probes[i]:
		case <-ctx.Done():
			if p.err = context.Cause(ctx); len(probes[i]) > 0 {
				p = <-probes[i]
			}
		}
		_, v, listed, errList := provision.Listed(env, p.content)
		lines, errFstab := provision.Fstab(env).Naming(d, p.content)
		switch err := errors.Join(errList, errFstab); {
		case err != nil:
			return nil, err
		case errors.Is(p.err, os.ErrPermission) && os.Geteuid() != 0:
			return nil, p.err
		case !errors.Is(p.err, drive.ErrInUse) && (!listed || v.NamedUnfinished()) && len(lines) == 0:
			all = append(all, describeUnused(d, p.content, p.err))
		}
	}
	return all, nil
}

func describeUnused(d drive.Disk, content drive.Content, err error) unusedDisk {
	u := unusedDisk{Device: d.Path(), Model: d.Model(), Size: uint64(d.Size()), State: "empty", Content: content.String()}
	switch {
	case err != nil:
		u.State, u.Content = "unreadable", err.Error()
	case content.Unfinished != "":
		u.Content = "an unused pstorage partition"
	case slices.ContainsFunc(content.Volumes, drive.Volume.Prepared):
		u.State = "pstorage"
	case content.HasData():
		u.State = "data"
	}
	return u
}
