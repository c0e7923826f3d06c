package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pstorage/itest/harness/cluster"
)

const diskSize = 4 << 30

// startStorage starts a pstorage cluster that requires authentication. Its disks are in memory.
func (s *site) startStorage(ctx context.Context) (err error) {
	o, addresses := cluster.Options{Closed: true}, map[string]string{}
	for i := 1; i <= 3; i++ {
		// Chunk servers use a fixed port, so each needs an address.
		name := fmt.Sprintf("cs%d", i)
		addresses[name] = chunkServerAddress(i)
		disk := s.path("storage", name+"-disk")
		if err := errors.Join(s.control().Alias(addresses[name]), os.MkdirAll(disk, 0o755)); err != nil {
			return err
		}
		if err := unix.Mount("tmpfs", disk, "tmpfs", 0, fmt.Sprintf("size=%d", diskSize)); err != nil {
			return err
		}
		s.disks, o.CSDirs = append(s.disks, disk), append(o.CSDirs, filepath.Join(disk, "cs"))
	}
	o.Place = func(name string) cluster.Place {
		return cluster.Place{IP: cmp.Or(addresses[name], s.control().Address()), Enter: s.control().Enter()}
	}
	s.storage, err = cluster.New(ctx, s.Binary, s.path("storage"), o)
	return err
}

func chunkServerAddress(i int) string { return fmt.Sprintf("10.77.0.%d", 100+i) }

func (s *site) stopStorage() (err error) {
	if s.storage != nil {
		err = s.storage.Stop()
	}
	for _, disk := range s.disks {
		err = errors.Join(err, unix.Unmount(disk, unix.MNT_DETACH))
	}
	return err
}

// setFreeSpace resizes each disk of the cluster so that it has this many free bytes.
func (s *site) setFreeSpace(free uint64) error {
	for _, disk := range s.disks {
		var fs unix.Statfs_t
		if err := unix.Statfs(disk, &fs); err != nil {
			return err
		}
		size := (fs.Blocks-fs.Bfree)*uint64(fs.Bsize) + free
		if err := unix.Mount("", disk, "", unix.MS_REMOUNT, fmt.Sprintf("size=%d", size)); err != nil {
			return err
		}
	}
	return nil
}

// fill leaves the cluster without allocatable space.
func (s *site) fill(ctx context.Context) error {
	if err := s.setFreeSpace(1 << 20); err != nil {
		return err
	}
	return await(ctx, func() error {
		state, err := s.storage.State(ctx)
		if err == nil && (state.Allocatable == nil || state.Allocatable.Free != 0) {
			err = fmt.Errorf("the cluster is not full: %+v", state.Allocatable)
		}
		return err
	})
}
