package fsm

import (
	"fmt"
	"path"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/mirrorpb"
)

// maxOmitted is how many exports a mirror's status can ask the administrator to complete.
const maxOmitted = 256

func isDisk(e *mirrorpb.Entry) bool { return path.Base(e.GetPath()) == descriptorName }

// replicableExports returns the exports of an entry that can exist at a secondary. The snapshots of
// a ploop disk are files, so unlike those of a volume they are replicated.
func replicableExports(e *mirrorpb.Entry) []*mirrorpb.Export {
	if isDisk(e) {
		return slices.Concat(e.Exports, e.SnapshotExports)
	}
	return e.GetExports()
}

func exportIn(e *mirrorpb.Entry, name string) *mirrorpb.Export {
	for _, export := range replicableExports(e) {
		if export.Name == name {
			return export
		}
	}
	return nil
}

func withoutAddress(e *mirrorpb.Export) *mirrorpb.Export {
	e = proto.CloneOf(e)
	e.Address = ""
	return e
}

// omit records that this site has not applied the address or the snapshot of an export.
func (s *mirrorStep) omit(e *mirrorpb.Export) {
	switch {
	case !printable(e.Name) || !s.isOmitted(e):
	case len(s.m.Omitted) < maxOmitted:
		s.m.Omitted = append(s.m.Omitted, e)
	default:
		s.warn("NBD export %s lacks its address or its snapshot", e.Name)
	}
}

// isOmitted reports whether no administrator has completed an export yet.
func (tx *txn) isOmitted(e *mirrorpb.Export) bool {
	have := tx.export(e.Name)
	if e.Snapshot != "" {
		return have == nil
	}
	return have != nil && have.Address == ""
}

func (tx *txn) exportNotices(m *mirrorpb.Mirror) (notices []string) {
	for _, e := range m.Omitted {
		switch {
		case !tx.isOmitted(e):
		case e.Snapshot != "":
			notices = append(notices, fmt.Sprintf("NBD export %s does not exist at this site, because snapshot %s is not replicated; "+
				"export a clone of it at %s instead", e.Name, e.Snapshot, m.Peer))
		default:
			notices = append(notices, fmt.Sprintf("NBD export %s has the address %s at %s and none at this site; "+
				"after a failover, export it again with --address", e.Name, e.Address, m.Peer))
		}
	}
	return notices
}
