package views

import (
	"cmp"
	"slices"
	"strings"

	"pstorage/internal/claim"
	"pstorage/internal/nqn"
	"pstorage/meta/metapb"
)

// States of a Claim.
const (
	ClaimCurrent = "current" // the name still leads to the client's data
	ClaimStale   = "stale"   // it leads to other data, or to none
	ClaimRefused = "refused" // it is stale, and the client has tried to connect
)

// Claim says that a client uses an NBD export or a LUN, or has lost its connection to it.
type Claim struct {
	Name     string `json:"name"`             // of the export or volume, or TARGET/LUN
	Client   string `json:"client"`           // an address or an initiator name
	Protocol string `json:"protocol"`         // nbd, iscsi or nvme
	Volume   string `json:"volume,omitempty"` // that has the name now
	State    string `json:"state"`
}

// NewClaims returns one claim for each name and client, in the worst state of the client's iSCSI
// ports. It omits random ports that were not refused, because they do not return.
func NewClaims(all []*metapb.Claim) []Claim {
	list := []Claim{}
	for _, c := range all {
		name := claim.ParseName(c.GetName())
		view := Claim{name.String(), claim.Initiator(c.GetClient()), "nbd", strings.TrimPrefix(c.GetPath(), "/"), ClaimCurrent}
		if name.ISCSI && nqn.Is(view.Name) {
			view.Protocol = "nvme"
		} else if name.ISCSI {
			view.Protocol = "iscsi"
		}
		switch {
		case c.GetRefused():
			view.State = ClaimRefused
		case claim.IsRandomPort(c.GetClient()):
			continue
		case c.GetStale():
			view.State = ClaimStale
		}
		list = append(list, view)
	}
	worstFirst := []string{ClaimRefused, ClaimStale, ClaimCurrent}
	slices.SortFunc(list, func(a, b Claim) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Client, b.Client), slices.Index(worstFirst, a.State)-slices.Index(worstFirst, b.State))
	})
	return slices.CompactFunc(list, func(a, b Claim) bool { return a.Name == b.Name && a.Client == b.Client })
}
