package print

import (
	"fmt"
	"io"
	"strings"
	"time"

	"pstorage/admin/views"
)

// NodeTable writes the nodes, and whether the cluster also answers other machines.
func NodeTable(w io.Writer, all views.Nodes) error {
	rows := make([][]string, 0, len(all.Nodes))
	for _, n := range all.Nodes {
		state := "joined " + n.Joined.Format(time.DateOnly)
		if n.Revoked != nil {
			state = "revoked " + n.Revoked.Format(time.DateOnly)
		}
		rows = append(rows, []string{n.Machine, n.Roles, state, n.ID})
	}
	if err := Table(w, []string{"MACHINE", "ROLES", "STATE", "ID"}, rows); err != nil {
		return err
	}
	if all.AuthRequired {
		return nil
	}
	if len(all.NotJoined) > 0 {
		_, err := fmt.Fprintf(w, "\nNot joined, and using the cluster: %s\n", strings.Join(all.NotJoined, ", "))
		return err
	}
	_, err := fmt.Fprintln(w, "\nMachines that have not joined are answered, too (require-auth)")
	return err
}

// TokenTable writes tokens as a table.
func TokenTable(w io.Writer, all []views.Token) error {
	rows := make([][]string, 0, len(all))
	for _, t := range all {
		rows = append(rows, []string{t.ID, t.Roles, orDash(t.Issuer), t.Expires.Format(time.DateTime)})
	}
	return Table(w, []string{"ID", "ROLES", "ISSUER", "EXPIRES (UTC)"}, rows)
}
