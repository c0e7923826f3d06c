package print

import (
	"io"

	"pstorage/admin/size"
	"pstorage/admin/views"
)

// PendingTable writes the output of ls --pending.
func PendingTable(w io.Writer, list []views.Pending) error {
	return List(w, []string{"NAME", "KIND", "DELETED (UTC)", ">ALLOCATED", "REASON"}, OneLine(list), func(p views.Pending) []string {
		deleted, allocated := "", ""
		if p.Deleted != 0 {
			deleted = utcText(p.Deleted)
		}
		if p.Kind != views.PendingMerge {
			allocated = size.Format(p.Allocated)
		}
		return []string{p.Name, p.Kind, deleted, allocated, p.Reason()}
	})
}
