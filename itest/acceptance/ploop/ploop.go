package ploop

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
)

// serverGuest is the beginning of a command line for a guest that has today's Debian, an NFS server
// and fio.
var serverGuest = []string{"env", trial.GuestDebian + "=trixie", "GUEST_MEMORY=1536", "GUEST_PACKAGES=nfs-kernel-server,fuse3,fio,xfsprogs,procps"}

// guestPloop mounts ploop disks with the kernel's NBD client.
func (j *runner) guestPloop(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, trial.GuestTimeout)
	defer cancel()
	err := trial.RunTail(ctx, "unshare", "--net", trial.GuestScript, "run", "-f", j.Binary, filepath.Join(trial.GuestDir, "ploop.sh"))
	return "ext4 on /dev/nbdN: snapshots, sizes, discards, a slow and a dead server; a loop device without the module", err
}

// withClusterClient runs a trial in a server guest that is a client of a cluster on this machine.
// The script's function prepare gets the address of the metadata server.
func (j *runner) withClusterClient(ctx context.Context, script string, files []string,
	do func(context.Context, *cluster.Shell) (string, error)) (said string, err error) {
	if err := trial.RunTail(ctx, append(serverGuest, trial.GuestScript, "image")...); err != nil {
		return "", fmt.Errorf("guest's image: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, trial.GuestTimeout)
	defer cancel()
	c, err := cluster.New(ctx, j.Binary, j.Dir, cluster.Options{Hosts: cluster.SeparateHosts("cs1", "cs2", "cs3")})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	enter, err := c.Net.Tap("tap0")
	if err != nil {
		return "", err
	}
	options := []string{"-t", trial.GuestCard}
	for _, file := range files {
		options = append(options, "-f", file)
	}
	guest, err := j.BootShell(ctx, append(enter, serverGuest...), "guest", script, options...)
	if err != nil {
		return "", err
	}
	defer guest.Kill()
	if _, err := guest.Do(ctx, "prepare "+c.Place("mds1").IP); err != nil {
		return "", err
	}
	return do(ctx, guest)
}
