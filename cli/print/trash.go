package print

import (
	"fmt"
	"io"

	"pstorage/admin/size"
	"pstorage/admin/views"
)

// TrashTable writes the output of trash list.
func TrashTable(w io.Writer, list []views.TrashEntry) error {
	columns := []string{"ID", "NAME", "REASON", ">SIZE", ">ALLOCATED", ">SNAPSHOTS", "DELETED (UTC)", "EXPIRES (UTC)"}
	return List(w, columns, OneLine(list), func(e views.TrashEntry) []string {
		return []string{e.ID, e.Name, e.Reason, size.Format(e.Size), size.Format(e.Allocated), fmt.Sprint(e.Snapshots), utcText(e.Deleted), utcText(e.Expires)}
	})
}
