package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pstorage/blockstore"
	"pstorage/cli/cmdutil"
	"pstorage/meta/client"
	"pstorage/meta/hapb"
	"pstorage/target"
	"pstorage/target/nbd/attach"
)

// resourceDir has the records and sockets of resources, in the cluster's runtime directory.
const resourceDir = "ha"

// highAvailability describes this host to the leading metadata server.
func highAvailability(env *cmdutil.Env, meta *client.Client, volumes *blockstore.Client, identity blockstore.Identity, host *target.Registered) *target.HA {
	return &target.HA{
		Client: hapb.NewHAClient(meta), Lease: volumes.NodeLease(),
		Hello: &hapb.Hello{HostId: host.HostID, Name: host.HostName, Place: identity.Place,
			Incarnation: identity.Incarnation, Client: identity.ID[:], Version: cmdutil.Version},
		Served: volumes.Requests,
		Folder: filepath.Join(env.Layout().Run, resourceDir),
		Map:    mapDisk,
		Unmap: func(ctx context.Context, volume, server string, force bool) error {
			return unmapDisk(ctx, env, volume, server, force)
		},
	}
}

// mappedDisk returns the disk of this host that a volume is; nil: none.
func mappedDisk(h *attach.Host, volume string) (*attach.Status, error) {
	disks, err := h.List()
	if i := slices.IndexFunc(disks, func(d attach.Status) bool { return d.Volume == volume }); i >= 0 {
		return &disks[i], nil
	}
	return nil, err
}

// resourceDeadTimeout is how long the requests of a resource's disk wait for the cluster. The file
// system is to go on after an outage, and the disk is removed anyway if the resource goes
// elsewhere.
const resourceDeadTimeout = "24h"

// mapDisk implements target.HA.Map.
func mapDisk(ctx context.Context, volume, server string) (string, error) {
	h, err := KernelHost()
	if err != nil {
		return "", err
	}
	switch d, err := mappedDisk(h, volume); {
	case err != nil:
		return "", err
	case d != nil && !slices.Equal(d.Servers, []string{server}):
		return "", fmt.Errorf("%s is already mapped as %s on this host; stop the processes that use it, and unmap it", volume, d.Device)
	case d != nil && d.Kept:
		return d.Device, nil
	}
	program, err := os.Executable()
	if err != nil {
		return "", err
	}
	mapping := exec.CommandContext(ctx, program, "nbd", "map", volume, "--server", server, "--dead-timeout", resourceDeadTimeout)
	mapping.Env = append(os.Environ(), "NOTIFY_SOCKET=") // it is not this service
	out, err := mapping.Output()
	if ended, ok := errors.AsType[*exec.ExitError](err); ok {
		return "", fmt.Errorf("cannot map %s: %s", volume, strings.TrimSpace(string(ended.Stderr)))
	}
	return strings.TrimSpace(string(out)), err
}

// releaseTimeout is how long the kernel may take to give up a disk that is unmapped by force. It
// keeps one that is still open, whose requests fail then.
const releaseTimeout = time.Second

// unmapDisk implements target.HA.Unmap.
func unmapDisk(ctx context.Context, env *cmdutil.Env, volume, server string, force bool) error {
	h, err := KernelHost()
	if errors.Is(err, attach.ErrNoModule) {
		return nil // nothing can be mapped
	}
	if err != nil {
		return err
	}
	if d, err := mappedDisk(h, volume); d == nil || !slices.Equal(d.Servers, []string{server}) {
		return err
	}
	h.Flush = FlushInChild(env)
	limited := ctx
	if force {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, releaseTimeout)
		defer cancel()
	}
	_, err = h.Unmap(limited, volume, force)
	if errors.Is(err, attach.ErrNotMapped) || errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil && force {
		return nil
	}
	return err
}
