package leader

import (
	"context"
	"fmt"

	"pstorage/internal/catalog"
	"pstorage/internal/claim"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// BindNbdClient stores or finds the claim of an NBD client or an iSCSI initiator.
func (l *Leader) BindNbdClient(ctx context.Context, in *metapb.NbdBinding) (*metapb.BindNbdClientReply, error) {
	var have *fsmpb.NbdBinding
	err := l.View(func(v *fsm.View) error {
		have = fsm.ClaimsOf(v).Record(in.GetExport(), in.GetClient())
		return nil
	})
	// A refused QEMU retries for each request. A refusal from below ClaimLevel lacks its condition.
	isRepeat := have.GetBlocked() && !in.GetInvalidate() && have.Volume != in.GetVolume() && have.Export != ""
	if err != nil || in.GetFind() || isRepeat {
		return &metapb.BindNbdClientReply{Recorded: have.GetVolume(), Owner: have.GetOwner(), Unchanged: true}, Status(err)
	}
	b := &fsmpb.NbdBinding{Export: in.GetExport(), Client: in.GetClient(), Volume: in.GetVolume(), Owner: in.GetOwner(), Invalidate: in.GetInvalidate()}
	earlier, err := propose[*fsmpb.NbdBinding](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_BindNbdClient{BindNbdClient: b}})
	return &metapb.BindNbdClientReply{Recorded: earlier.GetVolume()}, Status(err)
}

// UnbindNbdClient deletes the claim of a client that has disconnected.
func (l *Leader) UnbindNbdClient(ctx context.Context, in *metapb.NbdBinding) (*metapb.UnbindNbdClientReply, error) {
	if in.GetOwner() == 0 {
		return nil, Status(invalid("the claim has no owner"))
	}
	return unbind(ctx, l, in.GetExport(), in.GetClient(), in.GetOwner())
}

// UnblockNbdClient deletes a stale claim, whose client has ended according to an administrator. It
// spares any other, which may protect a running guest.
func (l *Leader) UnblockNbdClient(ctx context.Context, in *metapb.NbdBinding) (*metapb.UnbindNbdClientReply, error) {
	var owner uint64
	err := l.View(func(v *fsm.View) error {
		for _, c := range fsm.ClaimsOf(v).Named(in.GetExport()) {
			if c.Client == in.GetClient() && c.Stale {
				owner = c.Owner
			}
		}
		return nil
	})
	if err != nil {
		return nil, Status(err)
	}
	return unbind(ctx, l, in.GetExport(), in.GetClient(), owner)
}

// ClearClaims deletes claims on behalf of an administrator, except those that were renewed since.
func (l *Leader) ClearClaims(ctx context.Context, in *metapb.Claims) (*metapb.UnbindNbdClientReply, error) {
	for _, c := range in.GetClaims() {
		if _, err := l.UnbindNbdClient(ctx, &metapb.NbdBinding{Export: c.GetName(), Client: c.GetClient(), Owner: c.GetOwner()}); err != nil {
			return nil, err
		}
	}
	return &metapb.UnbindNbdClientReply{}, nil
}

func unbind(ctx context.Context, l *Leader, name, client string, owner uint64) (*metapb.UnbindNbdClientReply, error) {
	b := &fsmpb.NbdBinding{Export: name, Client: client, Owner: owner}
	if _, err := l.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_UnbindNbdClient{UnbindNbdClient: b}}); err != nil {
		return nil, Status(err)
	}
	return &metapb.UnbindNbdClientReply{}, nil
}

// ListClaims returns the claims of a volume and those under some names, or else all claims.
func (l *Leader) ListClaims(_ context.Context, in *metapb.ListClaimsRequest) (*metapb.Claims, error) {
	var all []fsm.Claim
	err := l.View(func(v *fsm.View) error {
		claims, names := fsm.ClaimsOf(v), in.GetNames()
		if in.GetPath() == "" && len(names) == 0 {
			all = claims.All()
		}
		for _, name := range names {
			all = append(all, claims.Named(name)...)
		}
		for _, name := range claims.Names(in.GetPath()) {
			for _, c := range claims.Named(name) {
				if c.Path == in.GetPath() { // an export can hide the volume
					all = append(all, c)
				}
			}
		}
		return nil
	})
	out := &metapb.Claims{}
	for _, c := range all {
		out.Claims = append(out.Claims,
			&metapb.Claim{Name: c.Name, Client: c.Client, Owner: c.Owner, Path: c.Path, Stale: c.Stale, Refused: c.Refused})
	}
	return out, Status(err)
}

// refusedClients is a health.Source.
func refusedClients(v *fsm.View, add func(health.Condition)) {
	reported := map[string]bool{}
	for _, c := range fsm.ClaimsOf(v).Refused() {
		if !reported[c.Path] {
			reported[c.Path] = true
			add(health.Condition{Code: catalog.ClientRefused, Kind: health.Volume, Object: c.Path[1:],
				What: fmt.Sprintf("{refuses|refuse} client %s, which may still hold earlier data of that name", claim.Initiator(c.Client))})
		}
	}
}
