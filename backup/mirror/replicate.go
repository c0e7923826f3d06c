package mirror

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/backup"
	"pstorage/backup/mirror/peerpb"
	"pstorage/internal/stall"
	"pstorage/meta/mirrorpb"
)

// shareTimeout bounds the report of a failure to the peer, which may be unreachable.
const shareTimeout = 3 * time.Second

// replication is one run of Replicate.
type replication struct {
	*Site
	id       []byte
	progress func(done, total int64)
	meter    meter

	revision   uint64 // of the mirror when it was last read
	standoff   mirrorpb.Standoff
	plainPeer  *bool // nil: the peer was not reached
	olderPeer  *bool // nil: Mirror.OlderPeer stays
	tookPoint  bool
	position   position // that the peer has last reported
	progressed bool
}

// position is how far the peer has received a point, in bytes of all volumes.
type position struct {
	point string
	done  int64
}

// Replicate does the work that a mirror has due, and records the outcome. progress receives the
// position in the volumes, and their total size.
func (s *Site) Replicate(ctx context.Context, id []byte, progress func(done, total int64)) error {
	r := &replication{Site: s, id: id, progress: progress, meter: meter{session: rand.Uint64()}}
	err := s.persist(ctx, func() (bool, error) {
		r.progressed = false
		err := r.attempt(ctx)
		return r.progressed, err
	})
	if err == errNoMirror {
		return nil
	}
	st, reportErr := r.report(context.WithoutCancel(ctx), err, ctx.Err() == nil)
	if m := st.GetMirror(); m.GetError() != "" {
		s.shareError(ctx, m)
	}
	return cmp.Or(err, reportErr)
}

// shareError lets the secondary show a failure at once. Otherwise the next run would report it.
func (s *Site) shareError(ctx context.Context, m *mirrorpb.Mirror) {
	ctx, cancel := context.WithTimeout(ctx, shareTimeout)
	defer cancel()
	_ = s.callPeerOf(ctx, m, func(l *link) error {
		_, err := l.describe(ctx, m)
		return err
	})
}

// report records the bytes sent, and the outcome unless the mirror has changed since it was read.
func (r *replication) report(ctx context.Context, outcome error, withOutcome bool) (*mirrorpb.Status, error) {
	report := &mirrorpb.Change_Report{Standoff: r.standoff, Session: r.meter.session, Sent: r.meter.bytes, PlainPeer: r.plainPeer, OlderPeer: r.olderPeer}
	c := &mirrorpb.Change{Mirror: r.id, Step: &mirrorpb.Change_Report_{Report: report}}
	if outcome != nil {
		report.Error = Message(outcome)
	}
	if withOutcome {
		c.Revision = r.revision
	}
	st, err := r.Cluster.Change(ctx, c)
	if withOutcome && status.Code(err) == codes.Aborted {
		return r.report(ctx, nil, false)
	}
	return st, err
}

// attempt takes one step after the other until nothing is left to do.
func (r *replication) attempt(ctx context.Context) (err error) {
	for more := true; more && err == nil; {
		err = r.decide(ctx, r.id, func(st *mirrorpb.Status) (err error) {
			r.revision, r.standoff = st.Mirror.Revision, mirrorpb.Standoff_NONE
			more, err = r.next(ctx, st)
			return err
		})
		stall.Progress(ctx)
	}
	return err
}

// next takes one step, and reports whether there was one. A run takes at most one new point, so
// that a mirror that cannot keep up does not occupy its worker forever.
func (r *replication) next(ctx context.Context, st *mirrorpb.Status) (stepped bool, err error) {
	m := st.Mirror
	switch {
	case m.Role == mirrorpb.Role_SECONDARY || m.Consent:
		return false, nil
	case m.Incoming != nil:
		return true, r.discard(ctx, st)
	case !m.Trees: // an earlier release has created it
		return true, r.step(ctx, m, &mirrorpb.Change{Step: &mirrorpb.Change_UseTrees{UseTrees: &mirrorpb.Change_Empty{}}})
	case m.Summary().Comparing:
		return true, r.compare(ctx, st)
	case len(m.Unsent) == 0 && r.tookPoint:
		return false, nil
	}
	err = r.callPeerOf(ctx, m, func(l *link) error {
		peer, err := l.describe(ctx, m)
		if err != nil {
			return err
		}
		r.plainPeer = new(!l.encrypts)
		stepped, err = r.nextWithPeer(ctx, l, st, peer)
		return err
	})
	return stepped, err
}

func (r *replication) nextWithPeer(ctx context.Context, l *link, st *mirrorpb.Status, peer *mirrorpb.Summary) (stepped bool, err error) {
	m := st.Mirror
	if i := slices.IndexFunc(m.Unsent, func(p *mirrorpb.Point) bool { return peer.Has(p.Id) }); i >= 0 {
		return true, r.confirm(ctx, m.Unsent[i]) // the reply to its commit was lost
	}
	if r.standoff = standoff(m, peer); r.standoff != mirrorpb.Standoff_NONE {
		return false, nil
	}
	switch {
	case peer.GetComparing() && !peer.Consent:
		return false, l.failure(status.Error(codes.Unavailable, "it is still checking its volumes for unreplicated writes"))
	case m.Base != nil && !peer.Has(m.Base.Id), m.Base == nil && len(peer.GetPoints()) > 0:
		return false, l.failure(refusef("it has no snapshot in common with this site; remove mirror %s at both sites and create it again", m.Name))
	case peer.GetTerm() > m.Term:
		return true, r.step(ctx, m, &mirrorpb.Change{Step: &mirrorpb.Change_RaiseTerm{RaiseTerm: peer.Term}})
	case len(m.Unsent) > 0:
		return true, r.send(ctx, l, st)
	case m.NeedsPoint(st.Now):
		return true, r.takePoint(ctx, st)
	}
	return false, nil
}

// standoff returns the reason why this site must not send to its peer.
func standoff(m *mirrorpb.Mirror, peer *mirrorpb.Summary) mirrorpb.Standoff {
	demoted := m.Role == mirrorpb.Role_DEMOTED
	leads := peer.GetRole() == mirrorpb.Role_PRIMARY || demoted && peer.GetTerm() > m.Term
	switch {
	case leads && demoted && !peer.Covers(m.Summary()) && !peer.Consent:
		return mirrorpb.Standoff_DIVERGED
	case leads:
		return mirrorpb.Standoff_PEER_LEADS
	case peer.GetRole() == mirrorpb.Role_DEMOTED && !peer.Consent && !peer.Comparing && !m.Summary().Covers(peer):
		return mirrorpb.Standoff_PEER_DIVERGED
	}
	return mirrorpb.Standoff_NONE
}

func (s *Site) discard(ctx context.Context, st *mirrorpb.Status) error {
	return s.stepIdle(ctx, st, &mirrorpb.Change{Step: &mirrorpb.Change_Discard{Discard: &mirrorpb.Change_Empty{}}})
}

// takePoint records the point only if the mirror has not changed since before the snapshots were
// taken. A slow worker therefore cannot add a point that is older than the base.
func (r *replication) takePoint(ctx context.Context, st *mirrorpb.Status) error {
	err := r.step(ctx, st.Mirror, &mirrorpb.Change{Step: &mirrorpb.Change_Capture{Capture: &mirrorpb.Change_Empty{}}})
	r.tookPoint = err == nil
	return err
}

func (r *replication) confirm(ctx context.Context, p *mirrorpb.Point) error {
	_, err := r.Cluster.Change(ctx, &mirrorpb.Change{Mirror: r.id, Generation: p.Generation, Step: &mirrorpb.Change_Confirm{Confirm: p.Id}})
	return err
}

// compare finds out whether the newest point that has not been compared differs from its
// predecessor.
func (r *replication) compare(ctx context.Context, st *mirrorpb.Status) (err error) {
	points := st.Mirror.Points()
	at := len(points) - 1
	for points[at].Difference != mirrorpb.Point_UNKNOWN {
		at--
	}
	changed := true
	if at > 0 {
		if changed, err = r.treesDiffer(ctx, points[at], points[at-1]); err != nil {
			return err
		}
	}
	step := &mirrorpb.Change_Compare_{Compare: &mirrorpb.Change_Compare{Point: points[at].Id, Changed: changed}}
	_, err = r.Cluster.Change(ctx, &mirrorpb.Change{Mirror: r.id, Step: step})
	return err
}

// written reports whether a volume was written between two snapshots.
func (r *replication) written(ctx context.Context, path string, newer, older []byte) (bool, error) {
	source, closeSource, err := r.readSnapshot(ctx, path, newer, older)
	if err != nil {
		return false, err
	}
	defer closeSource()
	at, err := backup.FirstChange(ctx, source.Changed, source.Device.Size())
	return at >= 0, err
}

func (r *replication) readSnapshot(ctx context.Context, path string, snapshot, since []byte) (backup.Source, func() error, error) {
	source, closeSource, err := r.Cluster.Read(ctx, path, snapshot, since)
	if status.Code(err) == codes.NotFound { // another worker has moved on, or the volume was deleted
		err = status.Error(codes.Aborted, Message(err))
	}
	return source, closeSource, err
}

// newOffer returns an offer of the first unsent point, without its volumes.
func newOffer(st *mirrorpb.Status) *mirrorpb.Offer {
	m, p := st.Mirror, st.Mirror.Unsent[0]
	return &mirrorpb.Offer{Mirror: m.Id, Name: m.Name, Settings: m.Settings, Term: m.Term, Base: m.Base.GetId(), Point: p.Id, Age: st.Now - p.Taken}
}

func (r *replication) commit(ctx context.Context, l *link, m *mirrorpb.Mirror, writers *mirrorpb.Writers) error {
	p := m.Unsent[0]
	if _, err := ask(ctx, l, l.Commit, &peerpb.CommitRequest{Mirror: m.Id, Point: p.Id, Generation: p.Generation, Writers: writers}); err != nil {
		return err
	}
	r.progressed = true
	return r.confirm(ctx, p)
}
