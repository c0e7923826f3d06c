package action

import (
	"context"
	"strings"

	"pstorage/admin"
)

var (
	peerName   = Field{Name: "peer", Kind: Given}
	peerListen = Field{Name: "listen", Label: "Listening addresses at this site", Flag: "--listen", List: true, Optional: true}
	pairFields = []Field{
		{Name: "peer", Label: "Name for the other cluster", Example: "west"},
		{Name: "addresses", Label: "Addresses of this site", Flag: "--address", List: true, Example: "192.0.2.1 192.0.2.2",
			Hint: "Space-separated HOST[:PORT] at which the peer reaches hosts that run targetd. List at least two. The default port is " +
				admin.DefaultMirrorPort + "."},
		{Name: peerListen.Name, Label: peerListen.Label, Flag: peerListen.Flag, List: true, Optional: true, More: true,
			Hint: "Needed only if they differ from the addresses above, as behind NAT."},
		{Name: "directory", Label: "Directory for the peer's volumes", Flag: "--directory", Optional: true, More: true,
			Hint: "Leave empty to create them under their own names."},
	}
)

var peerActions = []*Action{
	{ID: "invite-peer", run: invitePeer, Title: "Invite a mirror peer", Button: "Create token",
		Words: words("mirror invite"), Next: backupsPage, Fields: pairFields,
		About: "One other cluster can pair with this one by the token, within an hour. The token is shown only once."},
	{ID: "join-peer", run: joinPeer, Title: "Join a mirror peer", Button: "Join",
		Words: words("mirror join --token-file FILE"), Next: backupsPage,
		About:  "After the pairing, either cluster can mirror volumes to the other. If it is interrupted, repeat it with the same token.",
		Fields: append([]Field{{Name: "token", Label: "Token", Kind: Secret, Hint: "Create it with “Invite a peer” at the other cluster."}}, pairFields...)},
	{ID: "edit-peer", run: editPeer, prepare: preparePeer, Title: "Edit peer {peer}", Button: "Save",
		Words: words("mirror set-peer"), Next: backupsPage,
		About:  "After you replace a host, change the listening addresses at its site, and the peer's addresses at the other. Lists are space-separated.",
		Fields: []Field{peerName, {Name: "addresses", Label: "Addresses of the peer", Flag: "--peer-address", List: true, Optional: true}, peerListen}},
	{ID: "unpair", run: unpair, Title: "Unpair {peer}", Button: "Unpair",
		Words: words("mirror unpair"), Next: backupsPage, Fields: []Field{peerName}, Destroys: true,
		About: "Mirrors keep their volumes and roles, and resume if you pair the clusters again under the same names."},
}

// addresses returns a list that may also be comma-separated, as on the command line.
func (t *task) addresses(name string) []string {
	return strings.Fields(strings.ReplaceAll(t.text(name), ",", " "))
}

func (t *task) pairOptions() admin.PairOptions {
	return admin.PairOptions{Addresses: t.addresses("addresses"), Listen: t.addresses("listen"), Directory: t.text("directory")}
}

func invitePeer(ctx context.Context, t *task) error {
	token, err := t.admin.InvitePeer(ctx, t.text("peer"), t.pairOptions(), 0)
	t.dialog.secret.Store(&token)
	return t.result(err, "invited %s", t.text("peer"))
}

func joinPeer(ctx context.Context, t *task) error {
	peer, err := t.admin.JoinPeer(ctx, t.text("peer"), strings.TrimSpace(t.text("token")), t.pairOptions())
	return t.result(err, "paired with %s", peer.Name)
}

func preparePeer(ctx context.Context, c *admin.Client, f *Form) error {
	peer, err := c.MirrorPeer(ctx, f.Values.Get("peer"))
	f.suggest("addresses", strings.Join(peer.Addresses, " "))
	f.suggest("listen", strings.Join(peer.Listen, " "))
	return err
}

func editPeer(ctx context.Context, t *task) error {
	peer, err := t.admin.SetMirrorPeer(ctx, t.text("peer"), t.addresses("addresses"), t.addresses("listen"))
	return t.result(err, "changed peer %s", peer.Name)
}

func unpair(ctx context.Context, t *task) error {
	plan, err := t.admin.PlanUnpair(ctx, t.text("peer"))
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	return t.result(t.admin.Unpair(ctx, plan), "unpaired %s", plan.Peer.Name)
}
