package print

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/admin/views"
)

// HATables writes nodes and resources. If grouped, resources are apart by what becomes of them.
func HATables(w io.Writer, all views.HA, grouped bool) error {
	all = OneLine(all)
	if all.Cluster != "" {
		fmt.Fprintf(w, "Cluster '%s'\n", all.Cluster)
	}
	fmt.Fprintf(w, "Nodes: %d\nResources: %d\n", len(all.Nodes), len(all.Resources))
	if all.Waits != "" {
		fmt.Fprintf(w, "Failover is paused: %s\n", all.Waits)
	}
	if len(all.Nodes) > 0 {
		fmt.Fprintln(w)
		if err := haNodes(w, all.Nodes); err != nil {
			return err
		}
	}
	if !grouped {
		return haResources(w, "", all.Resources)
	}
	for _, group := range []string{"Active", "Broken", "Pool"} {
		of := slices.DeleteFunc(slices.Clone(all.Resources), func(r views.HAResource) bool { return haGroup(r) != group })
		if err := haResources(w, group+" resources:\n", of); err != nil {
			return err
		}
	}
	return nil
}

// haGroup returns the group of a resource. Those in the pool are on no node.
func haGroup(r views.HAResource) string {
	switch r.Status {
	case "broken":
		return "Broken"
	case "waiting", "stopped":
		return "Pool"
	}
	return "Active"
}

func haNodes(w io.Writer, nodes []views.HANode) error {
	return List(w, []string{" ", "NODE_IP", "NAME", "STATUS", "ROLES", ">RESOURCES"}, nodes, func(n views.HANode) []string {
		mark := yesNo(n.This, "*", "") + yesNo(n.Deciding, "M", "")
		roles := cmp.Or(strings.Join(n.Roles, ","), "all")
		if n.Priority < 0 {
			roles += " (spare)"
		}
		return []string{cmp.Or(mark, " "), cmp.Or(n.Address, "-"), n.Name, n.Status, roles, strconv.Itoa(int(n.Resources))}
	})
}

// HARoles writes the roles of nodes.
func HARoles(w io.Writer, nodes []views.HANode) error {
	return List(w, []string{"NAME", "ROLES"}, nodes, func(n views.HANode) []string {
		return []string{n.Name, cmp.Or(strings.Join(n.Roles, ","), "all")}
	})
}

func haResources(w io.Writer, title string, resources []views.HAResource) error {
	if len(resources) == 0 {
		return nil
	}
	fmt.Fprint(w, "\n", title)
	return List(w, []string{"RESOURCE", "STATUS", "NODE", "REASON"}, resources, func(r views.HAResource) []string {
		where := cmp.Or(r.Node, "-")
		if r.MovingTo != "" {
			where += " -> " + r.MovingTo
		}
		return []string{r.Name, r.Status, where, r.Reason}
	})
}

// HADetails writes all about a resource.
func HADetails(w io.Writer, r views.HAResource) error {
	r = OneLine(r)
	rows := [][]string{{"Resource:", r.Name}, {"Status:", r.Status}, {"Node:", cmp.Or(r.Node, "-")}}
	for _, optional := range [][]string{{"Reason:", r.Reason}, {"Moving to:", r.MovingTo}, {"Allowed:", strings.Join(r.Nodes, ", ")}, {"Role:", r.Role}} {
		if optional[1] != "" {
			rows = append(rows, optional)
		}
	}
	if r.Priority != 0 {
		rows = append(rows, []string{"Priority:", strconv.Itoa(int(r.Priority))})
	}
	for _, row := range rows {
		fmt.Fprintf(w, "%-11s%s\n", row[0], row[1])
	}
	for i, p := range r.Parts {
		fmt.Fprintf(w, "%-11s%s\n", []string{"Parts:", ""}[min(i, 1)], p)
	}
	for i, target := range r.Targets {
		fmt.Fprintf(w, "%-11s%s\n", []string{"Targets:", ""}[min(i, 1)], target)
	}
	if len(r.Events) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return List(w, []string{"TIME (UTC)", "FROM", "TO", "REASON"}, r.Events, func(e views.HAEvent) []string {
		return []string{e.Time.Format(time.DateTime), cmp.Or(e.From, "-"), cmp.Or(e.To, "-"), e.Why}
	})
}
