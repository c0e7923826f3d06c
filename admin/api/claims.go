package api

import (
	"context"
	"slices"

	"pstorage/admin"
	"pstorage/admin/views"
)

// Claim says that a client uses an NBD export or a LUN, or has lost its connection to it.
type Claim struct {
	Name     string `json:"name" doc:"The export or volume, or TARGET/LUN."`
	Client   string `json:"client" doc:"An address or an initiator name."`
	Protocol string `json:"protocol" doc:"nbd, iscsi or nvme."`
	Volume   string `json:"volume,omitempty" doc:"The volume that has the name now."`
	State    string `json:"state" doc:"current; stale if the name leads to other data or to none; refused if the client has tried to connect since."`
}

// ClaimClearing is a parameter of the requests that invalidate claims.
type ClaimClearing struct {
	ClearClaims bool `query:"clear_claims" doc:"Clear the claims to the old data. Their clients must have stopped."`
}

func (p ClaimClearing) clearing(ctx context.Context) context.Context {
	return admin.ClearingClaims(ctx, p.ClearClaims)
}

// mayKnow reports whether a claim is within the token's directory. LUNs are outside of any.
func (c *caller) mayKnow(claim views.Claim) bool {
	return !c.scope.confined() || claim.Protocol == "nbd" && c.scope.holds(claim.Name) && (claim.Volume == "" || c.scope.holds(claim.Volume))
}

// checkClaimName also keeps a confined token from having all claims of the cluster read.
func (c *caller) checkClaimName(name string) (err error) {
	if c.scope.confined() {
		_, err = c.scope.name(name)
	}
	return err
}

func (c *caller) claims(ctx context.Context, name string) ([]Claim, error) {
	all, err := c.admin.Claims(ctx, name)
	all = slices.DeleteFunc(all, func(claim views.Claim) bool { return !c.mayKnow(claim) })
	return views.Map(all, func(claim views.Claim) Claim { return Claim(claim) }), err
}

// replyWithClaims is volumeReply with the stale claims under a name.
func (c *caller) replyWithClaims(ctx context.Context, v views.Volume, name string) *tagged[Volume] {
	out := c.volumeReply(v)
	all, _ := c.claims(ctx, name) // the change has succeeded
	out.Body.StaleClaims = slices.DeleteFunc(all, func(claim Claim) bool { return claim.State == views.ClaimCurrent })
	return out
}

func (c *caller) listClaims(ctx context.Context, in *struct {
	Paging
	Name string `query:"name" doc:"A volume, an export, or TARGET/LUN. A confined token must specify one."`
}) (*reply[Page[Claim]], error) {
	if err := c.checkClaimName(in.Name); err != nil {
		return nil, err
	}
	all, err := c.claims(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	return pageOf(all, in.Paging, func(claim Claim) string { return claim.Name + "\x00" + claim.Client })
}

func (c *caller) clearClaims(ctx context.Context, in *struct {
	Name   string `path:"name" doc:"A volume, an export, or TARGET/LUN, with each slash encoded as %2F."`
	Client string `path:"client" doc:"An address or an initiator name. Its old guest must have stopped."`
}) (*struct{}, error) {
	if err := c.checkClaimName(in.Name); err != nil {
		return nil, err
	}
	all, err := c.admin.Claims(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(all, func(claim views.Claim) bool { return !c.mayKnow(claim) }) {
		return nil, problem(forbidden, "%q is also served outside the directory %q, to which the token is confined", in.Name, c.scope)
	}
	_, err = c.admin.ClearClaims(ctx, in.Name, in.Client)
	return nil, err
}
