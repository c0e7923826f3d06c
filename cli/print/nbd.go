package print

import (
	"cmp"
	"io"
	"strconv"
	"strings"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/target/nbd"
	"pstorage/target/nbd/attach"
)

// MappedTable writes them as a table.
func MappedTable(w io.Writer, all []attach.Status) error {
	rows := make([][]string, 0, len(all))
	for _, s := range all {
		keeper := "none"
		if s.Kept {
			keeper = strconv.Itoa(s.Supervisor)
		}
		rows = append(rows, []string{s.Device, s.Volume, size.Format(uint64(s.Size)), yesNo(s.ReadOnly, "ro", "rw"),
			strconv.Itoa(s.Connections), strings.Join(s.Servers, ","), keeper})
	}
	return Table(w, []string{"DEVICE", "VOLUME", ">SIZE", "MODE", ">CONNECTIONS", "SERVERS", ">KEEPER"}, rows)
}

// OfferedExportTable writes them as a table.
func OfferedExportTable(w io.Writer, all []nbd.Export) error {
	rows := make([][]string, 0, len(all))
	for _, e := range views.OfferedExports(all) {
		rows = append(rows, []string{e.Name, size.Format(uint64(e.Size)), yesNo(e.ReadOnly, "ro", "rw")})
	}
	return Table(w, []string{"EXPORT", ">SIZE", "MODE"}, rows)
}

// NBDExportTable writes the exports as a table.
func NBDExportTable(w io.Writer, all []views.NBDExport) error {
	rows := make([][]string, 0, len(all))
	for _, c := range all {
		rows = append(rows, []string{c.Name, c.Of(), yesNo(c.ReadOnly, "ro", "rw"), cmp.Or(c.Address, orAll(c.Hosts)), orAll(c.Clients)})
	}
	return Table(w, []string{"EXPORT", "VOLUME", "MODE", "ON", "TO"}, rows)
}

func orAll(list []string) string {
	if len(list) == 0 {
		return "all"
	}
	return strings.Join(list, ",")
}
