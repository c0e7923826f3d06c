package store

import (
	"strings"

	"pstorage/cs/disk"
)

// pageCache identifies the cache that has a store's unsynced writes. It ends with the operating
// system, and with the mount of the store's or the journal's file system.
//
//	BOOT/MOUNT[/JOURNAL-MOUNT]
//
// A mount is empty if it is unknown. Versions before 0.5 store only BOOT.
type pageCache string

func currentPageCache(fsys disk.FS, boot, dir string, j *journalState) pageCache {
	parts := []string{boot, fsys.Mount(dir)}
	if j != nil && !j.internal() {
		parts = append(parts, fsys.Mount(j.dir))
	}
	return pageCache(strings.Join(parts, "/"))
}

func (c pageCache) boot() string {
	boot, _, _ := strings.Cut(string(c), "/")
	return boot
}

// continues reports whether c still has the writes that were left in an earlier cache. It ignores
// unknown mounts, because recovery after a power failure discards unflushed writes to new files.
func (c pageCache) continues(earlier pageCache) bool {
	now, was := strings.Split(string(c), "/"), strings.Split(string(earlier), "/")
	for i := 1; i < min(len(now), len(was)); i++ {
		if now[i] != was[i] && now[i] != "" && was[i] != "" {
			return false
		}
	}
	return now[0] == was[0]
}
