package views

import (
	"cmp"
	"encoding/hex"
	"slices"
	"time"

	"github.com/google/uuid"

	"pstorage/meta/metapb"
)

// Modes of a cluster: which machines the metadata servers answer (metapb.SetProtectionRequest).
const (
	ModeBoth   = 1
	ModeClosed = 2
)

// Nodes are the machines that have joined a cluster.
type Nodes struct {
	AuthRequired bool   `json:"auth_required"` // the cluster refuses all other machines
	Nodes        []Node `json:"nodes"`
	// NotJoined are the addresses of machines that use the cluster and have not joined.
	NotJoined []string `json:"strangers,omitempty"`
}

// Node is a machine that has joined.
type Node struct {
	ID      string     `json:"id"`
	Machine string     `json:"machine"`
	Roles   string     `json:"roles"`
	Joined  time.Time  `json:"joined"`
	Issued  time.Time  `json:"certificate_issued"` // issue date of the latest one
	Revoked *time.Time `json:"revoked,omitempty"`
}

// NewNodes converts the answer of the metadata servers to its view, in the order of names.
func NewNodes(reply *metapb.ListNodesReply) Nodes {
	view := Nodes{AuthRequired: reply.GetMode() == ModeClosed, Nodes: []Node{}, NotJoined: reply.GetStrangers()}
	for _, n := range reply.GetNodes() {
		id, _ := uuid.FromBytes(n.Id)
		node := Node{ID: id.String(), Machine: n.Machine, Roles: n.Roles, Joined: time.Unix(n.JoinedUnix, 0).UTC(), Issued: time.Unix(n.IssuedUnix, 0).UTC()}
		if n.RevokedUnix != 0 {
			node.Revoked = new(time.Unix(n.RevokedUnix, 0).UTC())
		}
		view.Nodes = append(view.Nodes, node)
	}
	slices.SortStableFunc(view.Nodes, func(a, b Node) int {
		return cmp.Or(cmp.Compare(a.Machine, b.Machine), a.Joined.Compare(b.Joined))
	})
	return view
}

// Token is a join token that can still be used, without its secret.
type Token struct {
	ID         string    `json:"id"`
	Roles      string    `json:"roles"`
	Expires    time.Time `json:"expires"`
	Created    time.Time `json:"created,omitzero"`
	Issuer     string    `json:"issuer,omitempty"` // the name of the machine
	IssuerNode string    `json:"issuer_node,omitempty"`
	Reusable   bool      `json:"reusable,omitempty"`
	Uses       uint64    `json:"uses,omitempty"` // how often a host has joined with a reusable token
}

// NewTokens converts tokens to their views, in the order in which they expire.
func NewTokens(reply *metapb.ListTokensReply) (all []Token) {
	for _, t := range reply.GetTokens() {
		view := Token{ID: hex.EncodeToString(t.Id), Roles: t.Roles, Expires: time.Unix(t.ExpiresUnix, 0).UTC(), Issuer: t.IssuerMachine,
			Reusable: t.Reusable, Uses: t.Uses}
		if t.CreatedUnix != 0 {
			view.Created = time.Unix(t.CreatedUnix, 0).UTC()
		}
		if len(t.Issuer) > 0 {
			view.IssuerNode = UUIDText(t.Issuer)
		}
		all = append(all, view)
	}
	slices.SortStableFunc(all, func(a, b Token) int { return a.Expires.Compare(b.Expires) })
	return all
}
