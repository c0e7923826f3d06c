package admin

import (
	"context"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin/views"
	"pstorage/internal/claim"
	"pstorage/internal/english"
	"pstorage/internal/shell"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/targetpb"
)

// maxClaimWarnings limits the clients that one operation names.
const maxClaimWarnings = 10

type clearingClaimsKey struct{}

// ClearingClaims returns a context in which a rollback, rename, deletion or promotion clears the
// claims to the old data, if clearing is set. The caller thereby confirms that their clients have
// stopped.
func ClearingClaims(ctx context.Context, clearing bool) context.Context {
	return context.WithValue(ctx, clearingClaimsKey{}, clearing)
}

func isClearingClaims(ctx context.Context) bool {
	clearing, _ := ctx.Value(clearingClaimsKey{}).(bool)
	return clearing
}

// Claims lists the claims of a volume, an NBD export or a LUN (TARGET/NUMBER), or without a name
// all.
func (c *Client) Claims(ctx context.Context, name string) ([]views.Claim, error) {
	all, err := claimsOf(ctx, c, name)
	return views.NewClaims(all), err
}

func claimsOf(ctx context.Context, c *Client, name string) ([]*metapb.Claim, error) {
	reply, err := callMeta(ctx, c, metapb.MetaClient.ListClaims, claimsNamed(name))
	return reply.GetClaims(), c.Explain("list claims", err)
}

// ClearClaims deletes the claims of a client under a name as in Claims, and returns them. The
// client must have stopped, or have removed its device. It then gets the present data.
func (c *Client) ClearClaims(ctx context.Context, name, client string) ([]views.Claim, error) {
	if name == "" {
		return nil, Errorf(Invalid, "specify a volume, an export or a LUN")
	}
	if address, err := netip.ParseAddr(client); err == nil {
		client = address.Unmap().WithZone("").String()
	}
	all, err := claimsOf(ctx, c, name)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(one *metapb.Claim) bool { return !strings.EqualFold(claim.Initiator(one.Client), client) })
	if len(all) == 0 {
		return nil, Errorf(NotFound, "client %s has no claim to %s", client, name)
	}
	if i := slices.IndexFunc(all, isBlockedLUN); i >= 0 { // a session that has stayed remembers its disk
		lun := claim.ParseName(all[i].Name)
		request := &targetpb.SetLunRequest{Name: lun.Target, Number: lun.Number, Unblock: []string{claim.Initiator(all[i].Client)}}
		if _, err := callTargets(ctx, c, "unblock "+lun.String(), targetpb.TargetsClient.SetLun, request); err != nil {
			c.notify(Warning, "%v; if the initiator is logged in, it must log in again", err)
		}
	}
	if err := clearClaims(ctx, c, all); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(one *metapb.Claim) bool { return !one.Stale }); i >= 0 {
		warnIfOpen(ctx, c, all[i])
	}
	return views.NewClaims(all), nil
}

// warnIfOpen warns that a cleared claim may have been that of a connected client. That is no reason
// to refuse, because a volume also stays open for other clients, and briefly after the last one.
func warnIfOpen(ctx context.Context, c *Client, cleared *metapb.Claim) {
	if f, _ := c.lookup(unconditional(ctx), cleared.Path); f.GetHolder() != "" {
		c.notify(Warning, "%s is still open on host %s; if client %s is connected, restart it, because it is no longer protected from a rollback",
			cleared.Path[1:], f.GetHolderHost(), views.Printable(claim.Initiator(cleared.Client)))
	}
}

func isBlockedLUN(c *metapb.Claim) bool {
	return c.Stale && c.Path != "" && claim.ParseName(c.Name).Target != ""
}

// claimsNamed returns the request for each meaning that a name can have.
func claimsNamed(name string) *metapb.ListClaimsRequest {
	if name == "" {
		return &metapb.ListClaimsRequest{}
	}
	volume := strings.TrimPrefix(name, "/")
	r := &metapb.ListClaimsRequest{Path: "/" + volume, Names: slices.Compact([]string{name, volume, claim.Automatic(volume)})}
	target, text, _ := strings.Cut(name, "/")
	if number, err := strconv.ParseUint(text, 10, 32); err == nil && target != "" {
		iqn, _ := IQN(target) // it fails only for an empty name
		r.Names = append(r.Names, claim.LUN(iqn, uint32(number)))
	}
	return r
}

func volumeClaims(name string) *metapb.ListClaimsRequest {
	return &metapb.ListClaimsRequest{Path: "/" + strings.TrimPrefix(name, "/")}
}

func lunClaims(target string, luns ...*targetpb.Lun) *metapb.ListClaimsRequest {
	r := &metapb.ListClaimsRequest{}
	for _, l := range luns {
		r.Names = append(r.Names, claim.LUN(target, l.GetNumber()))
	}
	return r
}

// findClaims returns the requested claims that are stale, or those that are not.
func findClaims(ctx context.Context, c *Client, r *metapb.ListClaimsRequest, stale bool) ([]*metapb.Claim, error) {
	if r.Path == "" && len(r.Names) == 0 {
		return nil, nil
	}
	reply, err := callMeta(unconditional(ctx), c, metapb.MetaClient.ListClaims, r)
	return slices.DeleteFunc(reply.GetClaims(), func(one *metapb.Claim) bool { return one.Stale != stale }), c.Explain("list claims", err)
}

func clearClaims(ctx context.Context, c *Client, all []*metapb.Claim) error {
	if len(all) == 0 {
		return nil
	}
	_, err := callMeta(unconditional(ctx), c, metapb.MetaClient.ClearClaims, &metapb.Claims{Claims: all})
	return c.Explain("clear claims", err)
}

// invalidating runs an operation that may invalidate the requested claims. It then clears those, or
// names their clients.
func invalidating(ctx context.Context, c *Client, r *metapb.ListClaimsRequest, operation func() error) error {
	clearing := isClearingClaims(ctx)
	before, err := findClaims(ctx, c, r, false)
	if err == nil && clearing { // also those that an earlier operation has invalidated
		var earlier []*metapb.Claim
		earlier, err = findClaims(ctx, c, r, true)
		before = append(before, earlier...)
	}
	if err == nil {
		err = operation()
	}
	if err != nil {
		return err
	}
	r = &metapb.ListClaimsRequest{}
	for _, one := range before {
		if !slices.Contains(r.Names, one.Name) {
			r.Names = append(r.Names, one.Name)
		}
	}
	stale, err := findClaims(ctx, c, r, true)
	settleClaims(ctx, c, stale, err)
	return nil
}

// staleMirrorClaims returns the stale claims to a mirror's volumes, and those that a forced
// promotion has given the old primary's writers under names that this site lacks.
func staleMirrorClaims(ctx context.Context, c *Client, name string) ([]*metapb.Claim, error) {
	s, err := c.findMirror(ctx, name)
	if err != nil || s.Writers == nil { // the metadata level is too low
		return nil, err
	}
	base, err := c.MirrorSite().Cluster.Tree(ctx, s.Mirror.Id, s.Mirror.Base.GetId())
	if err != nil {
		return nil, err
	}
	paths, writers := map[string]bool{}, map[[2]string]bool{}
	for _, v := range s.Volumes {
		paths[v.Path] = true
	}
	for _, w := range base.GetWriters().GetList() {
		writers[[2]string{w.Name, w.Client}] = true
	}
	all, err := claimsOf(ctx, c, "")
	return slices.DeleteFunc(all, func(one *metapb.Claim) bool {
		mirrored := paths[one.Path] || mirrorpb.Follows(s.Mirror.Followed, one.Path) || one.Path == "" && writers[[2]string{one.Name, one.Client}]
		return !one.Stale || !mirrored
	}), err
}

// settleClaims clears the claims that an operation has invalidated, or names their clients. err is
// that of their lookup. It is only a warning, because the operation itself has succeeded.
func settleClaims(ctx context.Context, c *Client, stale []*metapb.Claim, err error) {
	clearing := isClearingClaims(ctx)
	if err == nil && clearing {
		err = clearClaims(ctx, c, stale)
	}
	if err != nil {
		c.notify(Warning, `%v; check "pstorage claims list"`, err)
	} else if !clearing {
		warnOfClaims(c, stale)
	} else {
		reportCleared(c, stale)
	}
}

func reportCleared(c *Client, all []*metapb.Claim) {
	if len(all) > 0 {
		c.notify(Info, "cleared the claims of %s", clientsOf(views.NewClaims(all)))
	}
}

func warnOfClaims(c *Client, all []*metapb.Claim) {
	list := views.NewClaims(all)
	for _, one := range list[:min(len(list), maxClaimWarnings)] {
		client, name := views.Printable(one.Client), views.Printable(one.Name)
		if one.Protocol == "nvme" {
			c.notify(Warning, "host %s may still hold the old data of %s; its device is removed before it can write again", client, name)
			continue
		}
		arguments := shell.Quote(name) + " " + shell.Quote(client)
		if strings.HasPrefix(name, "-") {
			arguments = "-- " + arguments
		}
		c.notify(Warning, "client %s may still hold the old data of %s, and will be refused if it reconnects; "+
			"once it has stopped, run: pstorage claims clear %s", client, name, arguments)
	}
	if len(list) > maxClaimWarnings {
		c.notify(Warning, `"pstorage claims list" shows %d more`, len(list)-maxClaimWarnings)
	}
}

// claimsSentence returns a space and a sentence for a question, or nothing if there are no claims.
func claimsSentence(all []views.Claim) string {
	if len(all) == 0 {
		return ""
	}
	return " " + english.Capital(clientsOf(all)) + " may still hold the present data, and will be refused other data."
}

func clientsOf(all []views.Claim) string {
	clients := slices.Compact(slices.Sorted(slices.Values(views.Map(all, func(c views.Claim) string { return views.Printable(c.Client) }))))
	return english.Names("client", clients, len(clients))
}
