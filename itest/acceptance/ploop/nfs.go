package ploop

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
)

// ploopDocs is the page with the recipe that the trial follows.
const ploopDocs = "docs/how-to/ploop.md"

// ploopNFS shares a ploop disk over NFS on one host, as the guide has it.
func (j *runner) ploopNFS(ctx context.Context) (string, error) {
	return j.withNFSHosts(ctx, func(ctx context.Context, guest *cluster.Shell) (string, error) {
		return "the guide's steps, fstab by mount and by systemd, and a disk with xfs in the share", trial.DoAll(ctx,
			guest, "boot one 1", "guide", "disk_in_share", "fstab")
	})
}

// ploopNFSMoved has such a share move between two hosts while a client writes.
func (j *runner) ploopNFSMoved(ctx context.Context) (string, error) {
	return j.withNFSHosts(ctx, moveNFS)
}

// withNFSHosts runs a trial in a guest that has what make install gives, and the examples of the
// documentation.
func (j *runner) withNFSHosts(ctx context.Context, do func(context.Context, *cluster.Shell) (string, error)) (string, error) {
	root := filepath.Join(j.Dir, "installed")
	files := []string{root + ".tar", filepath.Join(j.Dir, "nfs-host.sh"), filepath.Join(j.Dir, "nfs-resource.sh")}
	err := errors.Join(
		trial.RunTail(ctx, "make", "--assume-old=build", "install", "DESTDIR="+root),
		trial.RunTail(ctx, "cp", j.Binary, filepath.Join(root, "usr/local/bin/pstorage")),
		trial.RunTail(ctx, "tar", "-C", root, "-cf", files[0], "."),
		trial.WriteExample(ploopDocs, "### Prepare each host", files[1]),
		trial.WriteExample(ploopDocs, "### Create the resource", files[2]),
	)
	if err != nil {
		return "", err
	}
	return j.withClusterClient(ctx, "ploop-nfs.sh", files, func(ctx context.Context, guest *cluster.Shell) (string, error) {
		said, err := do(ctx, guest)
		if err != nil {
			_, why := guest.Do(ctx, "explain")
			err = errors.Join(err, why)
		}
		return said, err
	})
}

func moveNFS(ctx context.Context, guest *cluster.Shell) (string, error) {
	if err := trial.DoAll(ctx, guest, "boot one 1", "boot two 3", "create", "join one", "share", "join two", "longest"); err != nil {
		return "", err
	}
	var waits []string
	for _, step := range []struct{ name, command string }{
		{"moved", "move_to two"}, {"moved back", "move_to one"}, {"its host died", "power_off one two"},
	} {
		if err := trial.DoAll(ctx, guest, step.command); err != nil {
			return "", err
		}
		microseconds, err := guest.Do(ctx, "longest")
		if err != nil {
			return "", fmt.Errorf("%s: %w", step.name, err)
		}
		wait, err := time.ParseDuration(microseconds + "us")
		if err != nil {
			return "", err
		}
		waits = append(waits, fmt.Sprintf("%s %v", step.name, wait.Round(time.Second)))
	}
	written, err := guest.Do(ctx, "finish two")
	return fmt.Sprintf("%s synced writes over NFS 3 and 4, a lock kept, no error; longest wait: %s", written, strings.Join(waits, ", ")), err
}
