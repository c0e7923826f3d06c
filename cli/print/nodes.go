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
	err := List(w, []string{"MACHINE", "ROLES", "STATE", "ID"}, all.Nodes, func(n views.Node) []string {
		state := "joined " + n.Joined.Format(time.DateOnly)
		if n.Revoked != nil {
			state = "revoked " + n.Revoked.Format(time.DateOnly)
		}
		return []string{n.Machine, n.Roles, state, n.ID}
	})
	if err != nil || all.AuthRequired {
		return err
	}
	if len(all.NotJoined) > 0 {
		_, err := fmt.Fprintf(w, "\nHosts that use the cluster but have not joined: %s\n", strings.Join(all.NotJoined, ", "))
		return err
	}
	_, err = fmt.Fprintln(w, "\nHosts that have not joined are also accepted. Run \"require-auth on\" to reject them.")
	return err
}

// TokenTable writes tokens as a table.
func TokenTable(w io.Writer, all []views.Token) error {
	return List(w, []string{"ID", "ROLES", "ISSUER", "EXPIRES (UTC)", "USES"}, all, func(t views.Token) []string {
		uses := "0 of 1"
		if t.Reusable {
			uses = fmt.Sprintf("%d, reusable", t.Uses)
		}
		return []string{t.ID, t.Roles, orDash(t.Issuer), t.Expires.Format(time.DateTime), uses}
	})
}
