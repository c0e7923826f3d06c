package print

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"pstorage/admin/size"
	"pstorage/admin/views"
)

func diskLevel(d views.Disk) Level {
	switch {
	case d.Smart.State == "failing":
		return Bad
	case d.Warns() || d.Slow:
		return Warn
	}
	return Plain
}

// disksDegraded tells whether stat has a reason to show the disks.
func disksDegraded(s views.Status) bool {
	return slices.ContainsFunc(s.Disks, func(d views.Disk) bool { return diskLevel(d) != Plain })
}

// diskBlock lists the disks, those with problems first.
func diskBlock(s views.Status) Block {
	b := Block{Name: "disks", Note: uncheckedDisks(s),
		Columns: []Column{{"DISK", 0}, {"SMART", 0}, {">TEMP", 1}, {">CAPACITY", 2}, {"SERIAL", 0}, {"MODEL", 3}, {"HOST", 0},
			{"USE", 4}, {">IOLAT(ms)", 5}, {">WEAR", 6}}}
	all := slices.Clone(s.Disks)
	slices.SortStableFunc(all, func(x, y views.Disk) int { return cmp.Compare(diskLevel(y), diskLevel(x)) })
	for _, d := range all {
		cells := []Cell{label(d.Name), smartCell(d), optional("%dC", d.Smart.Celsius), amount(d.Capacity),
			label(cmp.Or(d.Serial, "-")), label(cmp.Or(d.Model, "-")), label(d.Host),
			label(diskUses(d)), latencyCell(d), optional("%d%%", d.Smart.Wear)}
		b.Rows = append(b.Rows, Row{cells, diskLevel(d)})
	}
	return b
}

func smartCell(d views.Disk) Cell {
	switch {
	case d.Warns():
		return Cell{"Warn", float64(diskLevel(d))}
	case d.Smart.Acknowledged:
		return label("Acked")
	case d.Smart.State == "ok":
		return label("OK")
	}
	return unknown
}

func latencyCell(d views.Disk) Cell {
	if d.Traffic == nil {
		return unknown
	}
	text := milliseconds(d.Traffic.Latency)
	if d.Slow {
		text = "slow " + text
	}
	return Cell{text, d.Traffic.Latency}
}

func optional[N int32 | uint32](format string, n *N) Cell {
	if n == nil {
		return unknown
	}
	return Cell{fmt.Sprintf(format, *n), float64(*n)}
}

// useNames are the short words for uses in the table.
var useNames = map[string]string{"chunks": "cs", "metadata": "mds"}

// diskUses returns what a disk is used for: "cs 1025, journal 1026 1027". It counts servers that
// are too many to be named.
func diskUses(d views.Disk) string {
	const maxNamed = 3
	var kinds, parts []string
	servers := map[string][]string{}
	for _, u := range d.Uses {
		if kinds = append(kinds, u.Kind); u.Server != 0 {
			servers[u.Kind] = append(servers[u.Kind], fmt.Sprint(u.Server))
		}
	}
	for _, kind := range slices.Compact(kinds) {
		named := servers[kind]
		if len(named) > maxNamed {
			named = []string{fmt.Sprintf("x%d", len(named))}
		}
		parts = append(parts, strings.Join(append([]string{cmp.Or(useNames[kind], kind)}, named...), " "))
	}
	return cmp.Or(strings.Join(parts, ", "), "-")
}

// uncheckedDisks says for how many disks the last check had no result, and why for the first.
func uncheckedDisks(s views.Status) string {
	failed := slices.DeleteFunc(slices.Clone(s.Disks), func(d views.Disk) bool { return d.Smart.Error == "" })
	if len(failed) == 0 {
		return ""
	}
	d, more := failed[0], ""
	if len(failed) > 1 {
		more = fmt.Sprintf(" and %d more", len(failed)-1)
	}
	return fmt.Sprintf("Not checked: %s:%s (%s)%s", d.Host, d.Name, d.Smart.Error, more)
}

// SurveyTable writes the output of stat for volumes.
func SurveyTable(w io.Writer, all []views.Survey) error {
	err := List(w, []string{"VOLUME", ">SIZE", ">DATA", ">UNIQUE", ">SHARED", ">SNAPSHOTS", ">SPACE"}, all, func(s views.Survey) []string {
		row := []string{s.Name}
		for _, n := range []int64{s.Size, s.Data, s.Unique, s.Shared, s.Snapshots, s.Space} {
			row = append(row, size.Format(uint64(n)))
		}
		return row
	})
	for _, s := range OneLine(all) {
		if err == nil && s.DeletedBytes > 0 {
			_, err = fmt.Fprintf(w, "%s: SNAPSHOTS includes %s of deleted snapshots from before a rollback.\n", s.Name, size.Format(uint64(s.DeletedBytes)))
		}
	}
	return err
}
