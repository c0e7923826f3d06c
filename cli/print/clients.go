package print

import (
	"cmp"
	"slices"
	"strings"

	"pstorage/admin/views"
)

// shortID is how many letters of a client's identity the tables have.
const shortID = 8

// clientBlock lists the clients, the busiest first.
func clientBlock(s views.Status) Block {
	b := Block{Name: "clients", Columns: slices.Concat([]Column{{"CLID", 3}, {">LEASES", 1}}, ioColumns, []Column{{"HOST", 0}})}
	all := slices.Clone(s.InUse)
	slices.SortStableFunc(all, func(x, y views.Client) int { return cmp.Compare(traffic(y.IO), traffic(x.IO)) })
	for _, c := range all {
		b.Rows = append(b.Rows, Row{Cells: slices.Concat([]Cell{label(c.ID[:min(len(c.ID), shortID)]), number(c.Leases)}, ioCells(c.IO), []Cell{label(c.Host)})})
	}
	return b
}

// volumeBlock lists the volumes that are used now, the busiest first.
func volumeBlock(s views.Status) Block {
	type use struct {
		views.ActiveVolume
		host string
	}
	var all []use
	for _, c := range s.InUse {
		for _, v := range c.Volumes {
			all = append(all, use{v, c.Host})
		}
	}
	slices.SortFunc(all, func(x, y use) int {
		return cmp.Or(cmp.Compare(traffic(y.IO), traffic(x.IO)), strings.Compare(x.Name, y.Name))
	})
	b := Block{Name: "volumes in use", Columns: slices.Concat([]Column{{"VOLUME", 0}}, ioColumns, []Column{{"USED BY", 0}})}
	for _, v := range all {
		b.Rows = append(b.Rows, Row{Cells: slices.Concat([]Cell{label(v.Name)}, ioCells(v.IO), []Cell{label(v.host)})})
	}
	return b
}
