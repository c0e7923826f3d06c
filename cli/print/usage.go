package print

import (
	"cmp"
	"io"

	"pstorage/admin/size"
)

// Usage is how much data a snapshot holds.
type Usage struct {
	Snapshot
	Data    int64  `json:"data"`              // bytes of its contents, without zeros
	Written *int64 `json:"written,omitempty"` // the part that was written since the previous snapshot; unknown if that one belongs to another state of the volume
	Space   *int64 `json:"space,omitempty"`   // space of that part on all replicas
}

// Count sets how much was written, with a number of replicas.
func (u *Usage) Count(written, replicas int64) {
	space := written * replicas
	u.Written, u.Space = &written, &space
}

// UsageTable writes snapshots with their usage as a table.
func UsageTable(w io.Writer, all []Usage) error {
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
