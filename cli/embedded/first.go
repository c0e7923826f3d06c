package embedded

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/size"
	"pstorage/cs"
	"pstorage/internal/retry"
	"pstorage/internal/smallfile"
	"pstorage/meta/metapb"
)

// volumesMark is the file that exists once the first volumes were made.
const volumesMark = "volumes"

// makeAtomically makes a directory with f if it does not exist. After a crash, the directory either
// does not exist or is complete.
func makeAtomically(dir string, f func(dir string) error) error {
	if exists(dir) {
		return nil
	}
	unfinished := dir + ".new"
	if err := os.RemoveAll(unfinished); err != nil {
		return err
	}
	if err := f(unfinished); err != nil {
		return err
	}
	if err := os.Rename(unfinished, dir); err != nil {
		return err
	}
	return smallfile.SyncDir(filepath.Dir(dir))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// prepare waits for the chunk servers, sets the cluster's attributes, and makes the missing
// volumes.
func (c *Cluster) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	if err := c.waitForServers(ctx); err != nil {
		return err
	}
	isNew := !exists(c.path(volumesMark))
	if err := c.setAttributes(ctx, isNew); err != nil {
		return fmt.Errorf("cannot set the cluster's attributes: %w", err)
	}
	volumes := c.config.Volumes
	if isNew && len(volumes) == 0 {
		volumes = c.config.DefaultVolumes
	}
	for _, volume := range volumes {
		if err := c.makeVolume(ctx, volume); err != nil {
			return fmt.Errorf("cannot create volume %s: %w", volume.Name, err)
		}
	}
	if isNew {
		return smallfile.Replace(c.path(volumesMark), nil, 0o644)
	}
	return nil
}

// pollPause is the pause between checks whether the chunk servers were admitted.
const pollPause = 10 * time.Millisecond

// waitForServers waits until every chunk server of the process takes work, except for those that
// were removed from the cluster.
func (c *Cluster) waitForServers(ctx context.Context) error {
	for {
		reply, err := c.meta.Status(ctx, &metapb.StatusRequest{})
		if err != nil {
			return fmt.Errorf("cannot get the cluster status: %w", err)
		}
		active := map[uint32]bool{}
		for _, server := range reply.GetServers() {
			active[server.GetId()] = server.GetState() == metapb.Server_ACTIVE
		}
		missing := uint32(0)
		for _, server := range c.servers {
			if !active[server.ID()] && !removed(server) {
				missing = server.ID()
			}
		}
		if missing == 0 {
			return nil
		}
		if err := retry.Sleep(ctx, pollPause); err != nil {
			return fmt.Errorf("chunk server %d has not been admitted to the cluster: %w", missing, err)
		}
	}
}

func removed(server *cs.Server) bool {
	select {
	case <-server.Failed():
		return true
	default:
		return false
	}
}

func (c *Cluster) setAttributes(ctx context.Context, isNew bool) error {
	attributes := &metapb.Attributes{ReplicasNorm: c.config.Replicas.Norm, ReplicasMin: c.config.Replicas.Min, ChunkSize: c.config.ChunkSize}
	if isNew {
		attributes.FailureDomain = "disk" // all chunk servers are on this one machine
		if attributes.ReplicasNorm == 0 {
			attributes.ReplicasNorm = uint32(min(len(c.servers), 3))
			attributes.ReplicasMin = (attributes.ReplicasNorm + 1) / 2
		}
	}
	if attributes.FailureDomain == "" && attributes.ReplicasNorm == 0 && attributes.ChunkSize == 0 {
		return nil
	}
	_, err := c.meta.SetAttributes(ctx, &metapb.SetAttributesRequest{Path: "/", Attributes: attributes})
	return err
}

// makeVolume makes a volume. An existing one stays as it is.
func (c *Cluster) makeVolume(ctx context.Context, volume Volume) error {
	path := "/" + volume.Name
	_, err := c.meta.Create(ctx, &metapb.CreateRequest{Path: path, Size: volume.Size})
	if status.Code(err) != codes.AlreadyExists {
		return err
	}
	there, err := c.meta.Lookup(ctx, &metapb.LookupRequest{Path: path})
	if err == nil && there.GetSize() != volume.Size {
		c.config.Logger.Warn("volume already exists with a different size; use \"pstorage resize\" to enlarge it",
			"volume", volume.Name, "size", size.Format(there.GetSize()))
	}
	return err
}
