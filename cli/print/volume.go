package print

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

// QuotaTable writes the quotas that apply.
func QuotaTable(w io.Writer, quotas []views.Quota) error {
	return List(w, []string{"DIRECTORY", ">QUOTA", ">USED", ">FREE"}, quotas, func(q views.Quota) []string {
		return []string{q.Folder, size.Format(q.Limit), size.Format(q.Used), size.Format(max(q.Limit, q.Used) - q.Used)}
	})
}

// volumeReason explains why the volume is not healthy.
func volumeReason(v views.Volume) string {
	if len(v.Conditions) == 0 {
		return ""
	}
	return v.Conditions[0].What
}

// VolumeTable writes volumes as a table.
func VolumeTable(w io.Writer, volumes []views.Volume) error {
	volumes = OneLine(volumes)
	header, rows := []string{"NAME", ">SIZE", ">ALLOCATED", ">CHUNKS", ">REPLICAS", "STATUS", "USED BY"}, make([][]string, 0, len(volumes))
	clones := slices.ContainsFunc(volumes, func(v views.Volume) bool { return v.CloneOf != "" })
	if clones {
		header = append(header, "CLONE OF")
	}
	reasons := slices.ContainsFunc(volumes, func(v views.Volume) bool { return volumeReason(v) != "" })
	if reasons {
		header = append(header, "REASON")
	}
	for _, v := range volumes {
		row := []string{v.Name + "/", "", "", "", v.Replicas, "", ""}
		if v.Link != "" {
			row[0], row[4] = v.Name+" -> "+v.Link, ""
		} else if !v.Directory {
			row = []string{v.Name, size.Format(v.Size), size.Format(v.Used()), strconv.FormatUint(v.UsedChunks(), 10), v.Replicas, v.State(), v.User()}
		}
		if clones {
			row = append(row, v.CloneOf)
		}
		if reasons {
			row = append(row, volumeReason(v))
		}
		rows = append(rows, row)
	}
	return Table(w, header, rows)
}

// labelLines returns a heading and one line for each label, or nothing if there are no labels.
func labelLines(labels views.Labels) string {
	if len(labels) == 0 {
		return ""
	}
	return "Labels:\n  " + strings.Join(labels.Pairs(), "\n  ") + "\n"
}

// VolumeAttributes writes the output of get-attr.
func VolumeAttributes(w io.Writer, v views.Volume) error {
	v = OneLine(v)
	var lines strings.Builder
	fmt.Fprintf(&lines, "File: '/%s'\nAttributes:\n", v.Name)
	if !v.Directory {
		fmt.Fprintf(&lines, "  size=%s\n", size.Format(v.Size))
	}
	for _, pair := range v.Pairs() {
		fmt.Fprintf(&lines, "  %s\n", pair)
	}
	if v.UUID != "" {
		fmt.Fprintf(&lines, "UUID: %s\n", v.UUID)
	}
	lines.WriteString(labelLines(v.Labels))
	for _, q := range v.Quotas {
		fmt.Fprintf(&lines, "Quota: %s\n", q)
	}
	if v.Packing != nil {
		fmt.Fprintf(&lines, "Packed: %s\nSurvives: %s\n", v.Packing, v.Packing.Tolerance())
	}
	if v.Chunks > 0 {
		fmt.Fprintf(&lines, "Last scrub: %s\n", v.Dates)
	}
	if v.Snapshots > 0 {
		fmt.Fprintf(&lines, "Snapshots: %d\n", v.Snapshots)
	}
	if v.Schedule != nil {
		fmt.Fprintf(&lines, "Snapshot schedule: %s\n", v.Schedule)
	}
	lines.WriteString(lastBackupLines(v.LastBackup))
	if v.Import != nil {
		fmt.Fprintf(&lines, "Import: snapshot %s is incomplete; %d bytes imported\n", v.Import.Snapshot, v.Import.Upto)
	}
	if v.Parent != "" {
		fmt.Fprintf(&lines, "Reads from: %s%s\n", v.Parent, yesNo(v.Flattening, " (being flattened)", ""))
	}
	for _, c := range v.Conditions {
		fmt.Fprintln(&lines, strings.Join(conditionLines(c), "\n"))
	}
	if v.Waiting > 0 {
		fmt.Fprintf(&lines, "Full: %s waiting for free space\n", english.Count(v.Waiting, "request"))
	}
	writeLost(&lines, v.Lost)
	_, err := io.WriteString(w, lines.String())
	return err
}
