package print

import (
	"fmt"
	"io"
	"slices"

	"pstorage/admin/views"
)

// MDSTable writes a line for each metadata server. M marks the leader.
func MDSTable(w io.Writer, servers []views.MDS) error { return mdsBlock(servers).write(w, 0) }

func mdsBlock(servers []views.MDS) Block {
	b := Block{Name: "metadata servers", Columns: []Column{{" ", 0}, {">MDSID", 0}, {"STATUS", 0},
		{">%CTIME", 3}, {">COMMITS", 4}, {">%CPU", 1}, {">MEM", 2}, {">UPTIME", 1}, {"VERSION", 5}, {"HOST", 0}}}
	for _, m := range servers {
		leader, level := yesNo(m.Leader, "M", ""), markLevel(m.Status != "unavail")
		b.Rows = append(b.Rows, Row{slices.Concat([]Cell{label(leader), number(m.ID), label(m.Status)},
			mdsLoadCells(m.Load), []Cell{label(m.Version), label(m.Address)}), level})
	}
	return b
}

func mdsLoadCells(l *views.MDSLoad) []Cell {
	if l == nil {
		return []Cell{unknown, unknown, unknown, unknown, unknown}
	}
	return []Cell{{percent(l.LogTime), l.LogTime}, {fmt.Sprintf("%.0f/s", l.Commits), l.Commits},
		{percent(l.CPU), l.CPU}, amount(l.Memory), {views.Uptime(l.Uptime), float64(l.Uptime)}}
}

func percent(share float64) string { return fmt.Sprintf("%.1f%%", share*100) }
