package admin

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/backup/mirror"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/mirrorpb"
)

const (
	// DefaultMirrorPort is the port of an address that names none.
	DefaultMirrorPort = "2560"
	// DefaultInvitationLifetime is how long a pairing token is valid by default.
	DefaultInvitationLifetime = time.Hour
)

// PairOptions describe this cluster's side of a pairing.
type PairOptions struct {
	// Addresses are those of this cluster's front ends as the peer reaches them, as HOST[:PORT].
	Addresses []string
	// Listen are the addresses that the front ends bind, each host its own. Empty: Addresses.
	Listen []string
	// Directory confines the volumes that the peer creates here. Empty: they keep their paths.
	Directory string
}

func mirrorAddresses(addresses []string) ([]string, error) {
	out := views.Map(addresses, func(address string) string {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return net.JoinHostPort(strings.Trim(address, "[]"), DefaultMirrorPort)
		}
		return address
	})
	if err := fsm.CheckPeerAddresses(out); err != nil {
		return nil, reword(err, Invalid, "%s", serverMessage(err))
	}
	return out, nil
}

func (c *Client) pairing(ctx context.Context, peer string, o PairOptions) (p mirror.Pairing, err error) {
	p = mirror.Pairing{Name: peer, Directory: NamespacePath(o.Directory)}
	if p.Addresses, err = mirrorAddresses(o.Addresses); err != nil {
		return p, err
	}
	if p.Listen, err = mirrorAddresses(o.Listen); err != nil {
		return p, err
	}
	unspecified := func(address string) bool {
		host, _, _ := net.SplitHostPort(address)
		return net.ParseIP(host).IsUnspecified()
	}
	if len(p.Addresses) == 0 || slices.ContainsFunc(p.Addresses, unspecified) {
		return p, Errorf(Invalid, "specify the addresses at which the peer can reach this cluster's front ends")
	}
	if len(p.Listen) == 0 {
		p.Listen = p.Addresses
	}
	return p, nil
}

// InvitePeer returns a single-use token with which another cluster pairs with this one. It revokes
// an unused token for the same name. A lifetime of 0 selects the default.
func (c *Client) InvitePeer(ctx context.Context, peer string, o PairOptions, lifetime time.Duration) (token string, err error) {
	p, err := c.pairing(ctx, peer, o)
	if err == nil {
		token, err = c.MirrorSite().Invite(ctx, p, cmp.Or(lifetime, DefaultInvitationLifetime))
	}
	return token, c.explainMirror("invite "+peer, err)
}

// JoinPeer pairs this cluster with the one that issued a token. It can be repeated.
func (c *Client) JoinPeer(ctx context.Context, peer, token string, o PairOptions) (views.MirrorPeer, error) {
	p, err := c.pairing(ctx, peer, o)
	if err == nil {
		err = c.explainMirror("join "+peer, c.MirrorSite().Join(ctx, p, token))
	}
	if CodeOf(err) == Unavailable {
		err = fmt.Errorf("%w; check that the token is unused and has not expired, and that a front end of the peer runs at its address", err)
	}
	if err != nil {
		return views.MirrorPeer{}, err
	}
	return c.MirrorPeer(ctx, peer)
}

// MirrorPeers lists the paired and invited clusters.
func (c *Client) MirrorPeers(ctx context.Context) ([]views.MirrorPeer, error) {
	list, err := mirrorCluster{c}.Peers(ctx, false)
	return views.Map(list.GetPeers(), func(p *mirrorpb.Peer) views.MirrorPeer { return views.NewMirrorPeer(p, list.Now) }), c.explainMirror("list peers", err)
}

// MirrorPeer describes one peer.
func (c *Client) MirrorPeer(ctx context.Context, name string) (views.MirrorPeer, error) {
	all, err := c.MirrorPeers(ctx)
	if i := slices.IndexFunc(all, func(p views.MirrorPeer) bool { return p.Name == name }); i >= 0 {
		return all[i], err
	}
	return views.MirrorPeer{}, cmp.Or(err, Errorf(NotFound, "no peer is named %s (run %q to list them)", name, "pstorage mirror peers"))
}

// SetMirrorPeer replaces the peer's addresses, and those that this cluster listens at. An empty
// list changes nothing.
func (c *Client) SetMirrorPeer(ctx context.Context, name string, peerAddresses, listen []string) (_ views.MirrorPeer, err error) {
	set := &mirrorpb.PeerChange_Set{Name: name}
	if set.Addresses, err = mirrorAddresses(peerAddresses); err == nil {
		set.Listen, err = mirrorAddresses(listen)
	}
	if err == nil {
		_, err = c.MirrorPeer(ctx, name)
	}
	if err == nil {
		err = mirrorCluster{c}.ChangePeer(ctx, &mirrorpb.PeerChange{Step: &mirrorpb.PeerChange_Set_{Set: set}})
	}
	if err != nil {
		return views.MirrorPeer{}, c.explainMirror("change peer "+name, err)
	}
	return c.MirrorPeer(ctx, name)
}

// UnpairPlan is the end of a pairing.
type UnpairPlan struct {
	Peer    views.MirrorPeer
	Mirrors []string // that stop replicating
}

// Question returns what to ask before unpairing.
func (p *UnpairPlan) Question() string {
	question := "Unpair " + p.Peer.Name + "? It will no longer be able to connect."
	if n := len(p.Mirrors); n > 0 {
		question += " " + english.Capital(english.Names("mirror", p.Mirrors, n)) + " will stop replicating."
	}
	return question
}

// PlanUnpair plans the end of a pairing, or the revocation of a token.
func (c *Client) PlanUnpair(ctx context.Context, name string) (*UnpairPlan, error) {
	peer, err := c.MirrorPeer(ctx, name)
	if err != nil {
		return nil, err
	}
	p := &UnpairPlan{Peer: peer}
	all, err := c.Mirrors(ctx)
	for _, m := range all {
		if m.Peer == name {
			p.Mirrors = append(p.Mirrors, m.Name)
		}
	}
	return p, err
}

// Unpair deletes the keys of a pairing. Its mirrors resume if a peer of the same name is paired.
func (c *Client) Unpair(ctx context.Context, p *UnpairPlan) error {
	if p == nil {
		return errNoPlan
	}
	remove := &mirrorpb.PeerChange_Remove{Name: p.Peer.Name, Id: p.Peer.ID}
	return c.explainMirror("unpair "+p.Peer.Name, mirrorCluster{c}.ChangePeer(ctx, &mirrorpb.PeerChange{Step: &mirrorpb.PeerChange_Remove_{Remove: remove}}))
}
