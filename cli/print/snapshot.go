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
)

// ExportFileText writes the view.
func ExportFileText(w io.Writer, e views.ExportFile) error {
	e = OneLine(e)
	since := e.Base
	if since == views.UUIDText(nil) {
		since = "nothing: it is a full export"
	}
	_, err := fmt.Fprintf(w, "Snapshot: %s\nUUID: %s\nCreated: %s UTC\nSize: %s\nSince: %s\nFrom: %d\nData: %s\nZeros: %s\nComplete: %s\n",
		orDash(e.Name), e.Snapshot, time.Unix(e.Created, 0).UTC().Format("2006-01-02 15:04:05"), size.Format(uint64(e.Size)), since, e.From,
		size.Format(uint64(e.Data)), size.Format(uint64(e.Zeros)), yesNo(e.Complete, "yes", "no"))
	return err
}

func createdText(s views.Snapshot) string {
	return time.Unix(s.Created, 0).UTC().Format("2006-01-02 15:04:05")
}

// SnapshotTable writes snapshots as a table.
func SnapshotTable(w io.Writer, snapshots []views.Snapshot) error {
	rows := make([][]string, 0, len(snapshots))
	for _, s := range snapshots {
		rows = append(rows, []string{s.Volume, orDash(s.Name), createdText(s), parentOf(s, snapshots),
			yesNo(s.Current, "*", ""), yesNo(s.Protected, "P", ""), size.Format(s.Size), s.UUID})
	}
	return Table(w, []string{"VOLUME", "NAME", "CREATED (UTC)", "PARENT", "C", "P", ">SIZE", "UUID"}, rows)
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
	parent := s.Parent
	if parent == uuid.Nil.String() {
		parent = "none"
	}
	_, err := fmt.Fprintf(w, "Volume: %s\nName: %s\nUUID: %s\nCreated: %s UTC\nSize: %s\nParent: %s\nCurrent: %s\nProtected: %s\nDescription: %s\n",
		s.Volume, orDash(s.Name), s.UUID, createdText(s), size.Format(s.Size), parent, yesNo(s.Current, "yes", "no"), yesNo(s.Protected, "yes", "no"),
		cmp.Or(s.Description, "None"))
	if err == nil && len(s.Clones) > 0 {
		_, err = fmt.Fprintf(w, "Clones: %s\n", strings.Join(s.Clones, ", "))
	}
	if err == nil && s.Origin != "" {
		_, err = fmt.Fprintf(w, "Imported: %s\n", s.Origin)
	}
	return err
}

// LUNSnapshotTable writes the snapshots of LUNs in the format of the administrator's guide. If
// there are several LUNs, each line begins with the LUN.
func LUNSnapshotTable(w io.Writer, snapshots []views.Snapshot, several bool) error {
	header, rows := []string{"CREATED", "C", "UUID", "PARENT_UUID"}, make([][]string, 0, len(snapshots))
	if several {
		header = append([]string{">LUN"}, header...)
	}
	for _, s := range snapshots {
		row := []string{createdText(s), yesNo(s.Current, "*", ""), s.UUID, s.Parent}
		if several {
			row = append([]string{lunOf(s)}, row...)
		}
		rows = append(rows, row)
	}
	return Table(w, header, rows)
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
	_, err := fmt.Fprintf(w, "Target: %s\nLUN: %s\nCreated: %s\nParent: %s\nDescription: %s\n",
		s.Target, lunOf(s), createdText(s), s.Parent, cmp.Or(s.Description, "None"))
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
	rows := make([][]string, 0, len(all))
	for _, u := range all {
		rows = append(rows, []string{cmp.Or(u.Name, u.UUID), size.Format(u.Size), size.Format(uint64(u.Data)), known(u.Written), known(u.Space)})
	}
	return Table(w, []string{"SNAPSHOT", ">SIZE", ">DATA", ">WRITTEN", ">SPACE"}, rows)
}
