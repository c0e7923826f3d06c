package print

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/nqn"
	"pstorage/internal/nvmeterms"
)

// ExportFileText writes the view.
func ExportFileText(w io.Writer, e views.ExportFile) error {
	e = OneLine(e)
	since := yesNo(e.Base == views.UUIDText(nil), "none (full export)", e.Base)
	_, err := fmt.Fprintf(w, "Snapshot: %s\nUUID: %s\nCreated: %s UTC\nSize: %s\nSince: %s\nFrom: %d\nData: %s\nZeros: %s\nComplete: %s\n",
		orDash(e.Name), e.Snapshot, utcText(e.Created), size.Format(uint64(e.Size)), since, e.From,
		size.Format(uint64(e.Data)), size.Format(uint64(e.Zeros)), yesNo(e.Complete, "yes", "no"))
	return err
}

// utcText formats seconds since 1970.
func utcText(seconds int64) string { return time.Unix(seconds, 0).UTC().Format(time.DateTime) }

// SnapshotTable writes snapshots as a table.
func SnapshotTable(w io.Writer, snapshots []views.Snapshot) error {
	return List(w, []string{"VOLUME", "NAME", "CREATED (UTC)", "PARENT", "C", "P", ">SIZE", "UUID"}, snapshots, func(s views.Snapshot) []string {
		return []string{s.Volume, snapshotName(s), utcText(s.Created), parentOf(s, snapshots),
			yesNo(s.Current, "*", ""), yesNo(s.Protected, "P", ""), size.Format(s.Size), s.UUID}
	})
}

// snapshotName returns the name of a snapshot for a table. Backups take snapshots without a name.
func snapshotName(s views.Snapshot) string {
	if s.Name == "" && s.Labels[views.BackupLabel] != "" {
		return "(backup)"
	}
	return orDash(s.Name)
}

// shortUUID is how many characters of a UUID a table shows.
const shortUUID = 8

// parentOf returns the name of a snapshot's parent for a table, or its UUID if it has no name or is
// not listed. The parent of a clone's first snapshot belongs to another volume.
func parentOf(s views.Snapshot, listed []views.Snapshot) string {
	if s.Parent == uuid.Nil.String() {
		return "-"
	}
	for _, p := range listed {
		if p.UUID == s.Parent && p.Name != "" {
			if p.Volume != s.Volume {
				return p.At()
			}
			return p.Name
		}
	}
	return s.Parent[:shortUUID]
}

// SnapshotText writes all details of a snapshot.
func SnapshotText(w io.Writer, s views.Snapshot) error {
	s = OneLine(s)
	parent := yesNo(s.Parent == uuid.Nil.String(), "none", s.Parent)
	_, err := fmt.Fprintf(w, "Volume: %s\nName: %s\nUUID: %s\nCreated: %s UTC\nSize: %s\nParent: %s\nCurrent: %s\nProtected: %s\nDescription: %s\n",
		s.Volume, orDash(s.Name), s.UUID, utcText(s.Created), size.Format(s.Size), parent, yesNo(s.Current, "yes", "no"), yesNo(s.Protected, "yes", "no"),
		cmp.Or(s.Description, "None"))
	if err == nil && len(s.Clones) > 0 {
		_, err = fmt.Fprintf(w, "Clones: %s\n", strings.Join(s.Clones, ", "))
	}
	if err == nil && s.Contents != "" {
		_, err = fmt.Fprintf(w, "Exported as: %s\n", s.Contents)
	}
	if err == nil && s.Origin != "" {
		_, err = fmt.Fprintf(w, "Imported: %s\n", s.Origin)
	}
	if err == nil {
		_, err = io.WriteString(w, labelLines(s.Labels))
	}
	return err
}

// LUNSnapshotTable writes the snapshots of LUNs in the format of the administrator's guide. If
// there are several LUNs, each line begins with the LUN.
func LUNSnapshotTable(w io.Writer, snapshots []views.Snapshot, several bool) error {
	first := 1
	if several {
		first = 0
	}
	number := ">LUN"
	if len(snapshots) > 0 && nqn.Is(snapshots[0].Target) {
		number = ">NAMESPACE"
	}
	return List(w, []string{number, "CREATED", "C", "UUID", "PARENT_UUID"}[first:], snapshots, func(s views.Snapshot) []string {
		return []string{lunOf(s), utcText(s.Created), yesNo(s.Current, "*", ""), s.UUID, s.Parent}[first:]
	})
}

func lunOf(s views.Snapshot) string {
	if s.LUN == nil {
		return "-"
	}
	return strconv.FormatUint(uint64(*s.LUN), 10)
}

// LUNSnapshotText writes all details of a snapshot in the format of the administrator's guide.
func LUNSnapshotText(w io.Writer, s views.Snapshot) error {
	s = OneLine(s)
	_, err := fmt.Fprintf(w, nvmeterms.For(s.Target, "Target: %s\nLUN: %s\nCreated: %s\nParent: %s\nDescription: %s\n"),
		s.Target, lunOf(s), utcText(s.Created), s.Parent, cmp.Or(s.Description, "None"))
	return err
}

// UsageTable writes snapshots with their usage as a table.
func UsageTable(w io.Writer, all []views.Usage) error {
	known := func(n *int64) string {
		if n == nil {
			return "-"
		}
		return size.Format(uint64(*n))
	}
	return List(w, []string{"SNAPSHOT", ">SIZE", ">DATA", ">WRITTEN", ">SPACE"}, all, func(u views.Usage) []string {
		return []string{cmp.Or(u.Name, u.UUID), size.Format(u.Size), size.Format(uint64(u.Data)), known(u.Written), known(u.Space)}
	})
}
