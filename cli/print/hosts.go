package print

import (
	"cmp"
	"io"
	"strconv"

	"pstorage/admin/views"
)

// HostTable writes hosts as a table.
func HostTable(w io.Writer, all []*views.Host) error {
	return List(w, []string{"HOST", "STATE", "LOCATION", "CHUNK SERVERS", "FRONT END", "HA", "TARGETS"}, all, func(h *views.Host) []string {
		frontEnd, ha := "-", "-"
		if h.FrontEnd {
			frontEnd = "running"
		}
		if h.Node != nil {
			ha = h.Node.Status
		}
		return []string{h.Name, h.State, cmp.Or(h.Location, "-"), strconv.Itoa(len(h.Servers)), frontEnd, ha, strconv.Itoa(len(h.Targets))}
	})
}
