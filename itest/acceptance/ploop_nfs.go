package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/harness/cluster"
)

// ploopDocs is the page with the recipe that the trial follows.
const ploopDocs = "docs/ploop.md"

// ploopNFS shares a ploop disk over NFS, with what make install gives: on one host as the guide has
// it, and then moved between two as the documentation has it, while a client writes.
func (j *runner) ploopNFS(ctx context.Context) (string, error) {
	root := filepath.Join(j.dir, "installed")
	files := []string{root + ".tar", filepath.Join(j.dir, "nfs-host.sh"), filepath.Join(j.dir, "nfs-resource.sh")}
	err := errors.Join(
		runTail(ctx, "make", "--assume-old=build", "install", "DESTDIR="+root),
		runTail(ctx, "cp", j.binary, filepath.Join(root, "usr/local/bin/pstorage")),
		runTail(ctx, "tar", "-C", root, "-cf", files[0], "."),
		writeExample(ploopDocs, "### On each host", files[1]),
		writeExample(ploopDocs, "### Once", files[2]),
	)
	if err != nil {
		return "", err
	}
	return j.withClusterClient(ctx, "ploop-nfs.sh", files, func(ctx context.Context, guest *cluster.Shell) (string, error) {
		said, err := moveNFS(ctx, guest)
		if err != nil {
			_, why := guest.Do(ctx, "explain")
			err = errors.Join(err, why)
		}
		return said, err
	})
}

func moveNFS(ctx context.Context, guest *cluster.Shell) (string, error) {
	if err := doAll(ctx, guest, "boot one 1", "guide", "fstab", "boot two 3", "join one", "share", "join two", "longest"); err != nil {
		return "", err
	}
	var waits []string
	for _, step := range []struct{ name, command string }{
		{"moved", "move_to two"}, {"moved back", "move_to one"}, {"its host died", "power_off one two"},
	} {
		if err := doAll(ctx, guest, step.command); err != nil {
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
	if err == nil {
		err = doAll(ctx, guest, "disk_in_share")
	}
	return fmt.Sprintf("the guide's steps and fstab; %s synced writes over NFS 3 and 4, a lock kept, no error; a disk in the share; longest wait: %s", written, strings.Join(waits, ", ")), err
}
