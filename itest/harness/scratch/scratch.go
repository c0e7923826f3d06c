// Package scratch chooses where tests of the real binary keep their files.
package scratch

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// A cluster is unhealthy when a tenth of its disks or less is free. These are the margins above
// that which the tests need for their own data.
const (
	minFreeBytes   = 3 << 30
	minFreePercent = 15
	// ampleBytes is preferred for the long tiers, whose parallel clusters can take over 12 GiB.
	ampleBytes = 20 << 30
)

const memory = "/dev/shm"

// Memory returns a directory in memory, or "" for the default one if that is low on space.
func Memory() string {
	if isUsable(memory) {
		return memory
	}
	return ""
}

// New creates a directory for temporary files, on a file system that is not low on space. Memory is
// faster, whereas a disk also exercises direct I/O and real syncs.
func New(preferMemory bool) (string, error) {
	candidates := []string{os.TempDir(), "/var/tmp", memory}
	if preferMemory && os.Getenv("TMPDIR") == "" {
		candidates = slices.Insert(candidates, 0, memory)
	}
	parent := os.TempDir()
	i := slices.IndexFunc(candidates, isAmple)
	if i < 0 || preferMemory {
		i = slices.IndexFunc(candidates, isUsable)
	}
	if i >= 0 {
		parent = candidates[i]
	} else {
		fmt.Printf("warning: %s is low on space, so test clusters may be unhealthy. Set TMPDIR to a file system with %d GiB and %d%% free.\n",
			parent, minFreeBytes>>30, minFreePercent)
	}
	dir := filepath.Join(parent, rand.Text()[:5]) // short, because a Unix socket's path has only 108 bytes
	if err := os.Mkdir(dir, 0o700); err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, os.ModeSticky|0o777) // some tests run programs as other users
}

func isUsable(dir string) bool {
	var fs unix.Statfs_t
	if unix.Access(dir, unix.W_OK) != nil || unix.Statfs(dir, &fs) != nil {
		return false
	}
	hasSpace := fs.Bavail*uint64(fs.Bsize) >= minFreeBytes && fs.Bavail*100 >= fs.Blocks*minFreePercent
	return hasSpace && fs.Flags&unix.ST_NOEXEC == 0
}

func isAmple(dir string) bool {
	var fs unix.Statfs_t
	return isUsable(dir) && unix.Statfs(dir, &fs) == nil && (fs.Bavail-fs.Blocks/10)*uint64(fs.Bsize) >= ampleBytes
}
