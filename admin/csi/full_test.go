package csi

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Mounting and unmounting write to the journal. Kubernetes deletes no volume that is still staged.
func TestVolumesAreStagedAndUnstagedInAFullCluster(t *testing.T) {
	onEachFileSystem(t, func(t *testing.T, s *site, c *claim) {
		check(errors.Join(c.put(c.path, 1), c.unbind(c.path)))
		unsynced := filepath.Join(c.staging, "unsynced")
		check(os.WriteFile(unsynced, nil, 0o600))
		s.SetFull(true)
		defer s.SetFull(false)
		check(c.unstage())
		c.start().want(1)
		if _, err := os.Stat(unsynced); err != nil || c.health() != "" {
			t.Errorf("the unmount was not clean: %v, %q", err, c.health())
		}

		direct := ok(os.OpenFile(c.file(c.path), os.O_WRONLY|unix.O_DIRECT, 0))
		defer direct.Close()
		page := ok(unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ, unix.MAP_ANON|unix.MAP_PRIVATE))
		defer unix.Munmap(page)
		if _, err := direct.Write(page); err == nil {
			t.Error("a pod's write has used the reserve")
		}
	})
}
