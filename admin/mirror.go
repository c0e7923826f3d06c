package admin

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"pstorage/admin/views"
	"pstorage/backup/mirror"
	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/mirrorpb"
)

const (
	// DefaultMirrorInterval is the replication interval of a new mirror.
	DefaultMirrorInterval = 5 * time.Minute
	// mirrorPoll is how often an operation checks the mirror that it waits for.
	mirrorPoll = 200 * time.Millisecond
	// promotePoll is how often a promotion asks a peer that is still sending.
	promotePoll = time.Second
	// promoteTimeout is how long a promotion waits for such a peer without receiving anything.
	promoteTimeout = 2 * time.Minute
)

// MirrorSettings change a mirror. A nil field keeps its value, or the default.
type MirrorSettings struct {
	Interval  *time.Duration
	Bandwidth *uint64 // bytes per second on the link; 0: unlimited
}

func (o MirrorSettings) apply(s *mirrorpb.Settings) *mirrorpb.Settings {
	if o.Interval != nil {
		s.Interval = int64(*o.Interval / time.Second)
	}
	if o.Bandwidth != nil {
		s.Bandwidth = *o.Bandwidth
	}
	return s
}

// MirrorWait says how an operation waits for the replication that it has started.
type MirrorWait struct {
	NoWait bool
	// Progress receives the position in the volumes and their total size. It may be nil.
	Progress func(done, total int64)
}

// Mirrors lists the mirrors, by name.
func (c *Client) Mirrors(ctx context.Context) ([]views.Mirror, error) {
	reply, err := callMirrors(ctx, c, mirrorpb.MirrorsClient.ListMirrors, &mirrorpb.ListMirrorsRequest{})
	return views.Map(reply.GetMirrors(), views.NewMirror), c.explainMirror("list mirrors", err)
}

// Mirror describes one mirror.
func (c *Client) Mirror(ctx context.Context, name string) (views.Mirror, error) {
	s, err := c.findMirror(ctx, name)
	return views.NewMirror(s), err
}

func (c *Client) findMirror(ctx context.Context, name string) (*mirrorpb.Status, error) {
	return c.readMirror(ctx, name, false)
}

func (c *Client) readMirror(ctx context.Context, name string, brief bool) (*mirrorpb.Status, error) {
	s, err := c.selectMirror(ctx, &mirrorpb.ListMirrorsRequest{Name: name, Brief: brief})
	if s == nil && err == nil {
		return nil, Errorf(NotFound, "no mirror is named %s (run %q to list them)", name, "pstorage mirror status")
	}
	return s, c.explainMirror("mirror "+name, err)
}

func (c *Client) changeMirror(ctx context.Context, what string, change *mirrorpb.Change) (*mirrorpb.Status, error) {
	s, err := mirrorCluster{c}.Change(ctx, change)
	return s, c.explainMirror(what, err)
}

// CreateMirror starts to replicate volumes, files and directories to a peer as one group.
func (c *Client) CreateMirror(ctx context.Context, name, peer string, volumes []string, o MirrorSettings) (views.Mirror, error) {
	if _, err := c.MirrorPeer(ctx, peer); err != nil {
		return views.Mirror{}, err
	}
	paths, err := mirroredPaths(volumes)
	if err != nil {
		return views.Mirror{}, err
	}
	settings := o.apply(&mirrorpb.Settings{Interval: int64(DefaultMirrorInterval / time.Second)})
	create := &mirrorpb.Change_Create{Name: name, Peer: peer, Paths: paths, Settings: settings, Trees: true}
	s, err := c.changeMirror(ctx, "create mirror "+name, &mirrorpb.Change{Mirror: mirror.NewID(), Step: &mirrorpb.Change_Create_{Create: create}})
	return views.NewMirror(s), err
}

// mirroredPaths returns the paths of a new mirror, each once.
func mirroredPaths(names []string) (paths []string, _ error) {
	for _, name := range names {
		file, err := volumePath(name)
		if err != nil {
			return nil, Errorf(Invalid, "%q cannot be mirrored: a mirror cannot follow the root directory; name the directories and volumes in it", name)
		}
		if !slices.Contains(paths, file) {
			paths = append(paths, file)
		}
	}
	return paths, nil
}

// SetMirror changes the settings of a mirror. The secondary gets them with the next point.
func (c *Client) SetMirror(ctx context.Context, name string, o MirrorSettings) (views.Mirror, error) {
	s, err := c.findSender(ctx, name)
	if err == nil {
		s, err = c.changeMirror(ctx, "change mirror "+name, &mirrorpb.Change{Mirror: s.Mirror.Id, Step: &mirrorpb.Change_Set{Set: o.apply(s.Mirror.Settings)}})
	}
	return views.NewMirror(s), err
}

// AcceptUnmirrored ends the warning about the volumes and directories that have taken former names
// of a mirror's own.
func (c *Client) AcceptUnmirrored(ctx context.Context, name string) (views.Mirror, error) {
	s, err := c.findMirror(ctx, name)
	if err == nil {
		step := &mirrorpb.Change_AcceptUnmirrored{AcceptUnmirrored: &mirrorpb.Change_Empty{}}
		s, err = c.changeMirror(ctx, "change mirror "+name, &mirrorpb.Change{Mirror: s.Mirror.Id, Step: step})
	}
	return views.NewMirror(s), err
}

// WarnIfUnmirrored sends a warning if a rename has moved a volume out of all mirrored directories.
func (c *Client) WarnIfUnmirrored(ctx context.Context, from, to string) {
	reply, _ := callMirrors(ctx, c, mirrorpb.MirrorsClient.ListMirrors, &mirrorpb.ListMirrorsRequest{Brief: true}) // the rename stands in any case
	follower := func(name string) int {
		return slices.IndexFunc(reply.GetMirrors(), func(s *mirrorpb.Status) bool { return mirrorpb.Follows(s.Mirror.Followed, NamespacePath(name)) })
	}
	if i := follower(from); i >= 0 && follower(to) < 0 {
		c.notify(Warning, "%s has left the directory of mirror %s. It is no longer replicated, and the secondary deletes its copy",
			to, reply.Mirrors[i].Mirror.Name)
	}
}

// findSender is findMirror for an operation that a secondary cannot perform.
func (c *Client) findSender(ctx context.Context, name string) (*mirrorpb.Status, error) {
	s, err := c.findMirror(ctx, name)
	if err == nil && s.Mirror.Role == mirrorpb.Role_SECONDARY {
		return nil, Errorf(Refused, "mirror %s is secondary at this site; run the command at %s", name, s.Mirror.Peer)
	}
	return s, err
}

// SyncMirror replicates everything that was written before the call.
func (c *Client) SyncMirror(ctx context.Context, name string, w MirrorWait) (views.Mirror, error) {
	what := "sync mirror " + name
	s, err := c.findSender(ctx, name)
	if err == nil {
		s, err = c.requestAndWait(ctx, what, s, w)
	}
	switch m := s.GetMirror(); {
	case err != nil || w.NoWait:
	case s.State == mirrorpb.StateTwoPrimaries:
		err = Errorf(Refused, "%s: %s is primary too; run mirror demote at the site that is no longer in use", what, m.Peer)
	case m.Standoff == mirrorpb.Standoff_PEER_DIVERGED:
		err = Errorf(Refused, "%s: %s has unreplicated writes from before a failover; run mirror resync there", what, m.Peer)
	case m.Standoff != mirrorpb.Standoff_NONE || m.Consent || m.Role == mirrorpb.Role_SECONDARY:
		err = Errorf(Refused, "%s: %s has taken over; run the command there", what, m.Peer)
	}
	return views.NewMirror(s), err
}

// requestAndWait makes a mirror's job due, and waits until that has replicated everything, has
// failed, or has found a standoff.
func (c *Client) requestAndWait(ctx context.Context, what string, s *mirrorpb.Status, w MirrorWait) (*mirrorpb.Status, error) {
	s, err := c.changeMirror(ctx, what, &mirrorpb.Change{Mirror: s.Mirror.Id, Step: &mirrorpb.Change_Request{Request: &mirrorpb.Change_Empty{}}})
	requested, idleSince := s.GetMirror().GetRequested(), time.Now()
	for err == nil && !w.NoWait {
		switch m := s.Mirror; {
		case m.Base.GetRevision() > requested, m.Role != mirrorpb.Role_PRIMARY && len(m.Unsent) == 0, m.Standoff != mirrorpb.Standoff_NONE, m.Consent:
			if full, err := c.findMirror(ctx, m.Name); err == nil {
				s.Volumes, s.Notices = full.Volumes, full.Notices
			}
			return s, nil
		case m.Error != "":
			return s, Errorf(Unavailable, "%s: %s (the cluster keeps trying)", what, views.Printable(m.Error))
		case s.State == mirrorpb.StateFailed:
			return s, Errorf(Refused, "%s: peer %s is not paired", what, m.Peer)
		case s.Host != "":
			if idleSince = time.Now(); w.Progress != nil && s.Total > 0 {
				w.Progress(s.Done, s.Total)
			}
		case !idleSince.IsZero() && time.Since(idleSince) > c.config.Timeout:
			c.notify(Warning, "no host has started the replication yet; it needs targetd on a host with the admin role")
			idleSince = time.Time{}
		}
		if err = retry.Sleep(ctx, mirrorPoll); err == nil {
			s, err = c.readMirror(ctx, s.Mirror.Name, true)
		}
	}
	return s, err
}

// DemoteMirror closes a primary's volumes, which must not be in use, and sends the last writes.
// Hosts that are attached read-only and have a volume open are detached from it.
func (c *Client) DemoteMirror(ctx context.Context, name string, w MirrorWait) (views.Mirror, error) {
	s, err := c.findMirror(ctx, name)
	if err == nil {
		err = c.explainMirror("demote mirror "+name, mirrorCluster{Client: c}.detachReaders(ctx, s))
	}
	if err == nil {
		err = c.explainMirror("demote mirror "+name, c.MirrorSite().Demote(ctx, s.Mirror.Id))
	}
	if err == nil {
		s, err = c.requestAndWait(ctx, "mirror "+name+" was demoted, but its last writes were not sent", s, w)
	}
	switch s.GetMirror().GetStandoff() {
	case mirrorpb.Standoff_PEER_DIVERGED:
		c.notify(Warning, "%s has unreplicated writes from before a failover; nothing is sent until you run mirror resync there", s.Mirror.Peer)
	case mirrorpb.Standoff_DIVERGED:
		c.notify(Warning, "mirror %s has writes that %s lacks; run mirror resync to keep them in a snapshot and resume replication", name, s.Mirror.Peer)
	}
	return views.NewMirror(s), err
}

// PromoteMirror makes this site primary without losing a write. The peer must be reachable and not
// primary. It waits while the peer is sending its last writes.
func (c *Client) PromoteMirror(ctx context.Context, name string) (views.Mirror, error) {
	what, received, since := "promote mirror "+name, uint64(0), time.Time{}
	for {
		s, err := c.findMirror(ctx, name)
		if err != nil {
			return views.Mirror{}, err
		}
		err = c.MirrorSite().Promote(ctx, s.Mirror.Id, false)
		if _, ofPeer := errors.AsType[*mirror.PeerError](err); ofPeer {
			return views.Mirror{}, fmt.Errorf("%w\nif that site is lost, use --force", c.explainMirror(what, err))
		}
		if !errors.Is(err, mirror.ErrIncomplete) {
			return c.afterPromotion(ctx, name, err)
		}
		if since.IsZero() {
			c.notify(Waiting, "%s has not sent its last writes yet", s.Mirror.Peer)
		}
		if total := s.Mirror.Received.GetTotal(); since.IsZero() || total != received {
			received, since = total, time.Now()
		}
		if time.Since(since) > promoteTimeout {
			return views.Mirror{}, Errorf(Unavailable, "%s: %s is not sending its last writes; run mirror status there", what, s.Mirror.Peer)
		}
		if err := retry.Sleep(ctx, promotePoll); err != nil {
			return views.Mirror{}, err
		}
	}
}

// mirrorAfter describes a mirror after an operation, unless that has failed.
func (c *Client) mirrorAfter(ctx context.Context, what, name string, err error) (views.Mirror, error) {
	if err != nil {
		return views.Mirror{}, c.explainMirror(what, err)
	}
	return c.Mirror(ctx, name)
}

// afterPromotion is mirrorAfter, and reports what the guests may miss at this site, and which
// clients it would refuse.
func (c *Client) afterPromotion(ctx context.Context, name string, err error) (views.Mirror, error) {
	m, err := c.mirrorAfter(ctx, "promote mirror "+name, name, err)
	for _, warning := range m.Warnings {
		c.notify(Warning, "%s", warning)
	}
	if err == nil {
		stale, err := staleMirrorClaims(ctx, c, name)
		settleClaims(ctx, c, stale, err)
	}
	return m, err
}

// MirrorPlan is a mirror on which a destructive operation is planned.
type MirrorPlan struct {
	Mirror views.Mirror
	id     []byte
}

// PlanMirror plans ForcePromoteMirror, ResyncMirror or RemoveMirror.
func (c *Client) PlanMirror(ctx context.Context, name string) (*MirrorPlan, error) {
	s, err := c.findMirror(ctx, name)
	if err != nil {
		return nil, err
	}
	return &MirrorPlan{views.NewMirror(s), s.Mirror.Id}, nil
}

// ForceQuestion returns what to ask before ForcePromoteMirror.
func (p *MirrorPlan) ForceQuestion() string {
	m := p.Mirror
	question := fmt.Sprintf("Promote mirror %s without contacting %s? Make sure that its volumes are no longer in use there. Stop their guests too.",
		m.Name, m.Peer)
	if m.Role == views.MirrorSecondary && m.Lag != nil {
		question += fmt.Sprintf(" The writes of the last %s will be missing here.", english.Duration(time.Duration(*m.Lag)*time.Second))
	}
	return question
}

// ResyncQuestion returns what to ask before ResyncMirror.
func (p *MirrorPlan) ResyncQuestion() string {
	return fmt.Sprintf("Replace the volumes of mirror %s with those at %s? Writes that exist only here are kept in snapshots or a directory named diverged-*.",
		p.Mirror.Name, p.Mirror.Peer)
}

// RemoveQuestion returns what to ask before RemoveMirror.
func (p *MirrorPlan) RemoveQuestion() string {
	m, effect := p.Mirror, "Its volumes are kept, but are no longer replicated."
	if m.Role == views.MirrorSecondary && m.Lag == nil {
		effect = "Its volumes are incomplete and will be deleted."
	} else if m.Role != views.MirrorPrimary {
		effect = "Its volumes become writable, and are no longer replicated."
	}
	return fmt.Sprintf("Remove mirror %s at this site? %s", m.Name, effect)
}

// ForcePromoteMirror makes this site primary with its last complete snapshot, without the peer.
// The clients that were writing at the peer get stale claims (see ClearingClaims).
func (c *Client) ForcePromoteMirror(ctx context.Context, p *MirrorPlan) (views.Mirror, error) {
	if p == nil {
		return views.Mirror{}, errNoPlan
	}
	return c.afterPromotion(ctx, p.Mirror.Name, c.MirrorSite().Promote(ctx, p.id, true))
}

// ResyncMirror lets the peer replace the volumes of this demoted site. The writes that only this
// site has are kept in snapshots.
func (c *Client) ResyncMirror(ctx context.Context, p *MirrorPlan) (views.Mirror, error) {
	if p == nil {
		return views.Mirror{}, errNoPlan
	}
	return c.mirrorAfter(ctx, "resync mirror "+p.Mirror.Name, p.Mirror.Name, c.MirrorSite().Resync(ctx, p.id))
}

// RemoveMirror ends a mirror at this site only.
func (c *Client) RemoveMirror(ctx context.Context, p *MirrorPlan) error {
	if p == nil {
		return errNoPlan
	}
	return c.explainMirror("remove mirror "+p.Mirror.Name, c.MirrorSite().Remove(ctx, p.id))
}

// CloneMirror clones the newest snapshot that both sites have of every volume of a mirror. It
// returns the names of the clones, which are the volumes' names below a directory.
func (c *Client) CloneMirror(ctx context.Context, name, directory string) ([]string, error) {
	s, err := c.findMirror(ctx, name)
	if err != nil {
		return nil, err
	}
	clone := &mirrorpb.Change_Clone{Directory: NamespacePath(directory), Nonce: mirror.NewID()}
	s, err = c.changeMirror(ctx, "clone mirror "+name, &mirrorpb.Change{Mirror: s.Mirror.Id, Step: &mirrorpb.Change_Clone_{Clone: clone}})
	if err != nil || !s.Mirror.Trees {
		return views.Map(s.GetVolumes(), func(v *mirrorpb.Status_Volume) string { return path.Join(clone.Directory, v.Path)[1:] }), err
	}
	tree, err := mirrorCluster{c}.Tree(ctx, s.Mirror.Id, s.Mirror.Base.GetId())
	return views.Map(tree.Members(), func(e *mirrorpb.Entry) string { return path.Join(clone.Directory, e.Path)[1:] }), c.explainMirror("mirror "+name, err)
}
