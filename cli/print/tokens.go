package print

import (
	"encoding/hex"
	"io"
	"slices"
	"time"

	"pstorage/meta/metapb"
)

// Token is an unused token, without its secret.
type Token struct {
	ID         string    `json:"id"`
	Roles      string    `json:"roles"`
	Expires    time.Time `json:"expires"`
	Created    time.Time `json:"created,omitzero"`
	Issuer     string    `json:"issuer,omitempty"` // the name of the machine
	IssuerNode string    `json:"issuer_node,omitempty"`
}

// NewTokens converts tokens to their views, in the order in which they expire.
func NewTokens(reply *metapb.ListTokensReply) (all []Token) {
	for _, t := range reply.GetTokens() {
		view := Token{ID: hex.EncodeToString(t.Id), Roles: t.Roles, Expires: time.Unix(t.ExpiresUnix, 0).UTC(), Issuer: t.IssuerMachine}
		if t.CreatedUnix != 0 {
			view.Created = time.Unix(t.CreatedUnix, 0).UTC()
		}
		if len(t.Issuer) > 0 {
			view.IssuerNode = uuidText(t.Issuer)
		}
		all = append(all, view)
	}
	slices.SortStableFunc(all, func(a, b Token) int { return a.Expires.Compare(b.Expires) })
	return all
}

// TokenTable writes tokens as a table.
func TokenTable(w io.Writer, all []Token) error {
	rows := make([][]string, 0, len(all))
	for _, t := range all {
		rows = append(rows, []string{t.ID, t.Roles, orDash(t.Issuer), t.Expires.Format(time.DateTime)})
	}
	return Table(w, []string{"ID", "ROLES", "ISSUER", "EXPIRES (UTC)"}, rows)
}
