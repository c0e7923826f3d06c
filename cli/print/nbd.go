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
	return List(w, []string{"DEVICE", "VOLUME", ">SIZE", "MODE", ">CONNECTIONS", "SERVERS", ">KEEPER"}, all, func(s attach.Status) []string {
		keeper := yesNo(s.Kept, strconv.Itoa(s.Supervisor), "none")
		return []string{s.Device, s.Volume, size.Format(uint64(s.Size)), yesNo(s.ReadOnly, "ro", "rw"),
			strconv.Itoa(s.Connections), strings.Join(s.Servers, ","), keeper}
	})
}

// OfferedExportTable writes them as a table.
func OfferedExportTable(w io.Writer, all []nbd.Export) error {
	return List(w, []string{"EXPORT", ">SIZE", "MODE"}, views.OfferedExports(all), func(e views.OfferedExport) []string {
		return []string{e.Name, size.Format(uint64(e.Size)), yesNo(e.ReadOnly, "ro", "rw")}
	})
}

// NBDExportTable writes the exports as a table.
func NBDExportTable(w io.Writer, all []views.NBDExport) error {
	return List(w, []string{"EXPORT", "VOLUME", "MODE", "ON", "TO"}, all, func(c views.NBDExport) []string {
		return []string{c.Name, c.Of(), yesNo(c.ReadOnly, "ro", "rw"), cmp.Or(c.Address, orAll(c.Hosts)), orAll(c.Clients)}
	})
}

func orAll(list []string) string {
	return yesNo(len(list) == 0, "all", strings.Join(list, ","))
}
