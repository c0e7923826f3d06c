package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
)

// serverGuest is the beginning of a command line for a guest that has today's Debian, an NFS server
// and fio.
var serverGuest = []string{"env", guestDebian + "=trixie", "GUEST_MEMORY=1536", "GUEST_PACKAGES=nfs-kernel-server,fuse3,fio,xfsprogs,procps"}

// guestPloop mounts ploop disks with the kernel's NBD client.
func (j *runner) guestPloop(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, guestTimeout)
	defer cancel()
	err := runTail(ctx, "unshare", "--net", guestScript, "run", "-f", j.binary, filepath.Join(guestFolder, "ploop.sh"))
	return "ext4 on /dev/nbdN: snapshots, sizes, discards, a slow and a dead server; a loop device without the module", err
}

// runTail runs a command. Its error has the end of the output.
func runTail(ctx context.Context, line ...string) error {
	out, err := exec.CommandContext(ctx, line[0], line[1:]...).CombinedOutput()
	if err == nil {
		return nil
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	return fmt.Errorf("%w: %s", err, strings.Join(lines[max(0, len(lines)-15):], "\n      "))
}

// withClusterClient runs a trial in a server guest that is a client of a cluster on this machine.
// The script's function prepare gets the address of the metadata server.
func (j *runner) withClusterClient(ctx context.Context, script string, files []string,
	do func(context.Context, *cluster.Shell) (string, error)) (said string, err error) {
	if err := runTail(ctx, append(serverGuest, guestScript, "image")...); err != nil {
		return "", fmt.Errorf("guest's image: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, guestTimeout)
	defer cancel()
	net, err := hosts.New(3)
	if err != nil {
		return "", err
	}
	defer net.Close()
	place := func(daemon string) cluster.Place {
		host := net.Host(map[string]int{"cs2": 1, "cs3": 2}[daemon]) // all others are on the first one
		return cluster.Place{IP: host.Address(), Enter: host.Enter()}
	}
	c, err := cluster.New(ctx, j.binary, j.dir, cluster.Options{Place: place})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	enter, err := net.Tap("tap0")
	if err != nil {
		return "", err
	}
	options := []string{"-t", guestCard}
	for _, file := range files {
		options = append(options, "-f", file)
	}
	guest, err := j.bootShell(ctx, append(enter, serverGuest...), "guest", script, options...)
	if err != nil {
		return "", err
	}
	defer guest.Kill()
	if _, err := guest.Do(ctx, "prepare "+net.Host(0).Address()); err != nil {
		return "", err
	}
	return do(ctx, guest)
}

// doAll runs commands in a guest, until one fails.
func doAll(ctx context.Context, guest *cluster.Shell, commands ...string) error {
	for _, command := range commands {
		if _, err := guest.Do(ctx, command); err != nil {
			return err
		}
	}
	return nil
}
