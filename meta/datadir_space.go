package meta

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"pstorage/internal/catalog"
	"pstorage/internal/spare"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// A metadata server's disk is low on space below a tenth of its size or lowSpace, whichever is
// less. It is almost full below a tenth of that.
const (
	lowSpace   = 4 << 30
	spaceShare = 10
)

// spareFile reserves spareSize bytes in a metadata server's directory.
const (
	spareFile = spare.Name
	spareSize = 4 << 20
)

// keepSpare gives the spare file its full size when space is plentiful. The databases shrink it
// (package spare). keepSpare returns the space as it would be with the full file: shrinking that
// must not end a condition.
func keepSpare(dir string, space *metapb.DiskSpace) *metapb.DiskSpace {
	if space == nil {
		return nil
	}
	path, missing := filepath.Join(dir, spareFile), int64(spareSize)
	if info, err := os.Stat(path); err == nil {
		missing -= min(missing, info.Size())
	}
	space.Free -= min(space.Free, uint64(missing))
	if missing > 0 && spaceSeverity(space) == health.Healthy {
		_ = allocate(path, spareSize) // tried again with the next measurement
	}
	return space
}

func allocate(path string, size int64) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fallocate(int(file.Fd()), 0, 0, size), file.Close())
}

// diskSpace measures the file system of a directory; nil if that fails.
func diskSpace(dir string) *metapb.DiskSpace {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil || fs.Blocks == 0 {
		return nil
	}
	space := &metapb.DiskSpace{Free: fs.Bavail * uint64(fs.Bsize), Total: fs.Blocks * uint64(fs.Bsize)}
	if fs.Files > 0 && fs.Ffree == 0 { // without inodes, no snapshot of the state can be written
		space.Free = 0
	}
	return space
}

// spaceSeverity judges a metadata server's disk. One that was not measured counts as healthy.
func spaceSeverity(space *metapb.DiskSpace) health.Severity {
	switch low := min(space.GetTotal()/spaceShare, lowSpace); {
	case space.GetFree() < low/spaceShare:
		return health.Degraded
	case space.GetFree() < low:
		return health.Warning
	}
	return health.Healthy
}

// DiskIsFull reports whether the disk of a metadata server's directory is full or almost so.
func DiskIsFull(dir string) bool { return spaceSeverity(diskSpace(dir)) == health.Degraded }

// fullDisks is a health.Source. The last report of a server that is down still counts, since a full
// disk is the likely reason.
func (m *membership) fullDisks(v *fsm.View, add func(health.Condition)) {
	for _, member := range v.MetadataServers() {
		id := fsm.MemberNumber(member.Id)
		severity := spaceSeverity(m.diskOf(id))
		c := health.Condition{Code: catalog.MetadataDiskFull, Severity: severity, Kind: health.MetadataServer, Object: strconv.FormatUint(id, 10),
			Step: uint8(severity), What: "{is|are} low on disk space. A metadata server stops when its disk is full"}
		switch {
		case severity == health.Healthy:
			continue
		case !m.up(id):
			c.What = "{was|were} out of disk space, or nearly so, before going down"
		case severity == health.Degraded:
			c.What = "{is|are} almost out of disk space and about to stop. The cluster stops if it loses quorum"
		}
		add(c)
	}
}

func (m *membership) diskOf(id uint64) *metapb.DiskSpace {
	if consensus.ServerID(id) == m.t.node.ID {
		return m.t.disk.Load()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if h := m.reports[id]; h != nil {
		return h.disk
	}
	return nil
}
