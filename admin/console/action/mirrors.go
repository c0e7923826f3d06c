package action

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

const mirrorPage = backupsPage + "?mirror={mirror}"

var (
	mirrorName     = Field{Name: "mirror", Kind: Given}
	mirrorInterval = Field{Name: "interval", Label: "Interval", Flag: "--interval", Hint: "From 1m to 30d. A failover by force loses about this much."}
	oldWriters     = Field{Name: claimClearing.Name, Label: "The clients at the other site have stopped", Flag: claimClearing.Flag, Kind: Check, Optional: true,
		Hint: "Otherwise, they are refused here, because they may hold data that was never replicated."}
)

var mirrorActions = []*Action{
	{ID: "create-mirror", run: createMirror, prepare: offerPeers, Title: "Create a mirror", Button: "Create",
		Words: words("mirror create"), Next: mirrorPage,
		About: "The volumes are replicated to the peer as one consistent group, with this site as their primary.",
		Fields: []Field{{Name: "mirror", Label: "Name", Example: "shop"},
			{Name: "paths", Label: "Volumes and directories", List: true, Quoted: true, Example: "db wal",
				Hint: "Space-separated. The names must not exist at the peer. Put a name with spaces in double quotes."},
			{Name: "peer", Label: "Peer", Flag: "--peer", Kind: Choice}, withDefault(mirrorInterval, intervalText(admin.DefaultMirrorInterval)), bandwidth}},
	{ID: "edit-mirror", run: editMirror, prepare: prepareMirror, Title: "Edit mirror {mirror}", Button: "Save",
		Words: words("mirror set"), Next: mirrorPage, About: "A new bandwidth limit also applies to a running transfer.",
		Fields: []Field{mirrorName, mirrorInterval,
			{Name: bandwidth.Name, Label: bandwidth.Label, Flag: bandwidth.Flag, Hint: "Bytes per second, such as 50M, or 0."}}},
	{ID: "sync-mirror", run: syncMirror, Title: "Sync mirror {mirror}", Button: "Sync now",
		Words: words("mirror sync"), Next: mirrorPage, Fields: []Field{mirrorName},
		About: "Everything that has been written so far is replicated to the peer."},
	{ID: "clone-mirror", run: cloneMirror, Title: "Clone the volumes of mirror {mirror}", Button: "Clone",
		Words: words("mirror clone"), Next: "/volumes?q={directory}",
		About:  "The newest snapshot that both sites have is cloned for a recovery drill. The clones are writable, and replication continues.",
		Fields: []Field{mirrorName, {Name: "directory", Label: "Directory for the clones", Default: "drill"}}},
	{ID: "demote-mirror", run: demoteMirror, Title: "Demote mirror {mirror}", Button: "Demote",
		Words: words("mirror demote"), Next: mirrorPage, Fields: []Field{mirrorName}, Destroys: true,
		About: "This starts a planned failover. The volumes must not be in use, and cannot be opened at this site afterward. " +
			"Their last writes are sent to the peer. Then promote the mirror there, or here to undo the demotion."},
	{ID: "promote-mirror", run: promoteMirror, Title: "Promote mirror {mirror}", Button: "Promote",
		Words: words("mirror promote"), Next: mirrorPage, Fields: []Field{mirrorName},
		About: "This site becomes the primary without losing a write. The peer must be reachable and demoted."},
	{ID: "force-promote-mirror", run: forcePromoteMirror, Title: "Promote mirror {mirror} by force", Button: "Promote",
		Words: words("mirror promote --force"), Next: mirrorPage, Fields: []Field{mirrorName, oldWriters}, Destroys: true,
		About: "Use this if the other site is lost. The volumes get the contents of the last complete snapshot. When that site returns, demote the mirror there."},
	{ID: "resync-mirror", run: resyncMirror, Title: "Resynchronize mirror {mirror}", Button: "Resynchronize",
		Words: words("mirror resync"), Next: mirrorPage, Fields: []Field{mirrorName}, Destroys: true,
		About: "This resolves a split brain in favor of the other site. Volumes that it lacks are deleted with their snapshots, unless one is protected."},
	{ID: "remove-mirror", run: removeMirror, Title: "Remove mirror {mirror}", Button: "Remove",
		Words: words("mirror remove"), Next: backupsPage, Fields: []Field{mirrorName}, Destroys: true,
		About: "Replication stops, and the mirror's snapshots are deleted. Remove the mirror at the primary site first, and then at the secondary."},
}

func offerPeers(ctx context.Context, c *admin.Client, f *Form) error {
	all, err := c.MirrorPeers(ctx)
	if all = slices.DeleteFunc(all, func(p views.MirrorPeer) bool { return p.State != "paired" }); err == nil && len(all) == 0 {
		return admin.Errorf(admin.NotFound, "no cluster is paired with this one; invite or join a peer on the Backups page first")
	}
	if f.offer("peer", views.Map(all, func(p views.MirrorPeer) string { return p.Name })); err == nil {
		f.suggest("peer", all[0].Name)
	}
	return err
}

func intervalText(d time.Duration) string {
	switch {
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d%time.Minute == 0:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return d.String()
}

func prepareMirror(ctx context.Context, c *admin.Client, f *Form) error {
	m, err := c.Mirror(ctx, f.Values.Get("mirror"))
	if err == nil {
		f.suggest("interval", intervalText(time.Duration(m.Interval)*time.Second))
		f.suggest(bandwidth.Name, cmp.Or(bandwidthText(m.BandwidthLimit), "0"))
	}
	return err
}

func (t *task) mirrorSettings() (admin.MirrorSettings, error) {
	interval, err := admin.ParseLifetime(t.text("interval"))
	if err != nil {
		return admin.MirrorSettings{}, admin.Errorf(admin.Invalid, "invalid interval %q: use a duration such as 5m or 1d", t.text("interval"))
	}
	limit, err := t.bandwidth()
	return admin.MirrorSettings{Interval: &interval, Bandwidth: &limit}, err
}

func (t *task) mirrorWait() admin.MirrorWait {
	return admin.MirrorWait{Progress: func(done, total int64) {
		t.progress("transferring: %d%% of %s", 100*done/max(total, 1), size.Format(uint64(total)))
	}}
}

func createMirror(ctx context.Context, t *task) error {
	settings, err := t.mirrorSettings()
	if err != nil {
		return err
	}
	m, err := t.admin.CreateMirror(ctx, t.text("mirror"), t.text("peer"), t.list("paths"), settings)
	return t.result(err, "created mirror %s to %s", m.Name, m.Peer)
}

func editMirror(ctx context.Context, t *task) error {
	settings, err := t.mirrorSettings()
	if err == nil {
		_, err = t.admin.SetMirror(ctx, t.text("mirror"), settings)
	}
	return t.result(err, "changed mirror %s", t.text("mirror"))
}

func syncMirror(ctx context.Context, t *task) error {
	m, err := t.admin.SyncMirror(ctx, t.text("mirror"), t.mirrorWait())
	return t.result(err, "replicated mirror %s to %s", m.Name, m.Peer)
}

func cloneMirror(ctx context.Context, t *task) error {
	clones, err := t.admin.CloneMirror(ctx, t.text("mirror"), t.text("directory"))
	return t.result(err, "created %s", english.Names("clone", clones, len(clones)))
}

// isSecondary tells an action at the wrong site from one that had an effect.
const isSecondary = "mirror %s is secondary at this site, and receives its data from %s"

func demoteMirror(ctx context.Context, t *task) error {
	m, err := t.admin.DemoteMirror(ctx, t.text("mirror"), t.mirrorWait())
	if m.Role == views.MirrorSecondary {
		return t.result(err, isSecondary, m.Name, m.Peer)
	}
	return t.result(err, "demoted mirror %s", m.Name)
}

func promoteMirror(ctx context.Context, t *task) error {
	m, err := t.admin.PromoteMirror(ctx, t.text("mirror"))
	return t.result(err, "promoted mirror %s", m.Name)
}

// confirmMirror plans an operation on the form's mirror, and asks one of the plan's questions.
func (t *task) confirmMirror(ctx context.Context, question func(*admin.MirrorPlan) string) (*admin.MirrorPlan, error) {
	plan, err := t.admin.PlanMirror(ctx, t.text("mirror"))
	if err != nil {
		return nil, err
	}
	return plan, t.confirm(ctx, prompt(question(plan)), nil)
}

func forcePromoteMirror(ctx context.Context, t *task) error {
	plan, err := t.confirmMirror(ctx, (*admin.MirrorPlan).ForceQuestion)
	if err == nil {
		_, err = t.admin.ForcePromoteMirror(t.clearingClaims(ctx), plan)
	}
	return t.result(err, "promoted mirror %s", t.text("mirror"))
}

func resyncMirror(ctx context.Context, t *task) error {
	plan, err := t.confirmMirror(ctx, (*admin.MirrorPlan).ResyncQuestion)
	if err != nil {
		return err
	}
	m, err := t.admin.ResyncMirror(ctx, plan)
	if plan.Mirror.Role == views.MirrorSecondary {
		return t.result(err, isSecondary, m.Name, m.Peer)
	}
	return t.result(err, "mirror %s will be resynchronized from %s", m.Name, m.Peer)
}

func removeMirror(ctx context.Context, t *task) error {
	plan, err := t.confirmMirror(ctx, (*admin.MirrorPlan).RemoveQuestion)
	if err == nil {
		err = t.admin.RemoveMirror(ctx, plan)
	}
	return t.result(err, "removed mirror %s", t.text("mirror"))
}
