package print

import (
	"io"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
)

// HostStatusTable writes each host with one line for each of its daemons.
func HostStatusTable(w io.Writer, all []views.HostStatus) error {
	names := map[string]int{}
	for _, h := range all {
		names[h.Name]++
	}
	var rows [][]string
	for _, h := range all {
		name := h.Name
		if names[name] > 1 {
			name += " (" + h.ID + ")"
		}
		rows = append(rows, []string{name, h.State, hostDetails(h)})
		for _, d := range h.Daemons {
			rows = append(rows, []string{"  " + d.String(), d.State, daemonDetails(h, d)})
		}
	}
	return List(w, []string{"HOST", "STATE", "DETAILS"}, rows, func(row []string) []string { return row })
}

func hostDetails(h views.HostStatus) string {
	var since string
	if !h.Since.IsZero() {
		since = "since " + h.Since.Local().Format(time.DateTime)
	}
	return details(since, h.Waiting, h.Location)
}

func daemonDetails(h views.HostStatus, d views.HostDaemon) string {
	var role string
	switch {
	case d.Leader:
		role = "leader"
	case d.Daemon == "targetd" && h.HighlyAvailable:
		role = "HA"
	}
	return details(d.Address, d.Path, role)
}

func details(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), ", ")
}
