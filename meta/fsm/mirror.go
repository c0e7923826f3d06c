package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/reason"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

// # Mirrors
//
// A mirror keeps a group of volumes equal to those of another cluster (docs/internals/mirror.md).
// Every step of the protocol is one entry, which checks all that the step depends on and covers all
// volumes of the group. Safety therefore does not depend on the workers that propose the steps.

const (
	// mirrorLevel: the state has peers and mirrors.
	mirrorLevel = 12

	// Limits of mirrors. Part of the format.
	MaxMirrors       = 1024
	MaxMirrorVolumes = 64
	// MinMirrorInterval and MaxMirrorInterval are in seconds.
	MinMirrorInterval = 60
	MaxMirrorInterval = 30 * 24 * 60 * 60
	// MinMirrorBandwidth is the lowest limit, in bytes per second.
	MinMirrorBandwidth = 64 << 10

	maxMirrorError = 1024
	maxMirrorTerm  = 1 << 62
	mirrorSector   = 512
)

// Errors of mirrors.
var (
	ErrUnknownMirror = reason.New(codes.NotFound, "UNKNOWN_MIRROR", "no such mirror")
	ErrUnknownPeer   = reason.New(codes.NotFound, "UNKNOWN_PEER", "no such peer")
	// ErrMirrored matches each refusal that is due to a mirror. The refusal has its own text.
	ErrMirrored = reason.New(codes.FailedPrecondition, "MIRRORED", "refused by a mirror")
)

type mirrorRefusal string

func (e mirrorRefusal) Error() string { return string(e) }
func (e mirrorRefusal) Unwrap() error { return ErrMirrored }

func refusef(format string, args ...any) error { return mirrorRefusal(fmt.Sprintf(format, args...)) }

// changedMeanwhile tells the proposer of a step to read the mirror again.
func changedMeanwhile(m *mirrorpb.Mirror) error {
	return fmt.Errorf("mirror %s: %w", m.Name, ErrRevision)
}

func mirrorKey(id []byte) []byte { return append([]byte("m"), id...) }

// Mirror returns the mirror with an ID, or nil.
func (v *View) Mirror(id []byte) *mirrorpb.Mirror { return v.mirror(id) }

// Mirrors returns all mirrors, by name.
func (v *View) Mirrors() []*mirrorpb.Mirror { return v.mirrorList() }

func (tx *txn) mirror(id []byte) *mirrorpb.Mirror {
	if m := (&mirrorpb.Mirror{}); len(id) > 0 && tx.getMessage(tx.mirrors, mirrorKey(id), m) {
		return m
	}
	return nil
}

func (tx *txn) mirrorList() (all []*mirrorpb.Mirror) {
	for _, key := range keysWith(tx.mirrors, mirrorKey(nil)) {
		if m := tx.mirror(key[1:]); m != nil {
			all = append(all, m)
		}
	}
	slices.SortFunc(all, func(a, b *mirrorpb.Mirror) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// MirrorVolumes returns the volumes of a mirror, and its files that are stored in chunks or open.
// Those of an incoming point come first, in its order.
func (v *View) MirrorVolumes(m *mirrorpb.Mirror) ([]*File, error) { return v.mirrorFiles(m) }

// mirrorVolumes returns the volumes of a mirror without trees.
func (tx *txn) mirrorVolumes(m *mirrorpb.Mirror) ([]*File, error) {
	files := make([]*File, len(m.Volumes))
	for i, id := range m.Volumes {
		if files[i] = tx.byUUID(id); files[i] == nil || !bytes.Equal(files[i].Node.Mirror, m.Id) {
			return nil, fmt.Errorf("mirror %s lacks volume %s: %w", m.Name, snapshotName(id), ErrCorrupt)
		}
	}
	return files, nil
}

// mirrorStep is a step that is being applied. Its methods change nothing if they fail, except
// for those that deal with trees, which rely on txn.atomically.
type mirrorStep struct {
	*txn
	m       *mirrorpb.Mirror
	now     int64
	secrets map[string][]byte
}

// changeMirror returns the mirror as the step has left it, or an empty one if it has removed it.
func (tx *txn) changeMirror(c *mirrorpb.Change) (m *mirrorpb.Mirror, err error) {
	if tx.level() < mirrorTreeLevel {
		return tx.takeMirrorStep(c)
	}
	err = tx.atomically(func() (err error) {
		m, err = tx.takeMirrorStep(c)
		return err
	})
	return m, err
}

func (tx *txn) takeMirrorStep(c *mirrorpb.Change) (*mirrorpb.Mirror, error) {
	s, p := &mirrorStep{tx, tx.mirror(c.Mirror), c.Now, c.Secrets}, peerTable{tx}.pairing(c.Pairing)
	var err error
	switch {
	case len(c.Pairing) > 0 && !p.GetPaired():
		return nil, ErrUnknownPeer
	case s.m == nil && c.GetCreate() != nil:
		err = s.create(c.Mirror, c.GetCreate())
	case s.m == nil && c.GetBegin() != nil && p != nil:
		err = s.createSecondary(c.Mirror, p, c.GetBegin())
	case s.m == nil, p != nil && p.Name != s.m.Peer:
		return nil, ErrUnknownMirror
	case c.Revision != 0 && c.Revision != s.m.Revision:
		return nil, changedMeanwhile(s.m)
	case c.GetRemove() != nil:
		return &mirrorpb.Mirror{}, s.remove()
	default:
		err = s.apply(c)
	}
	if err != nil {
		return nil, err
	}
	tx.putMessage(tx.mirrors, mirrorKey(s.m.Id), s.m)
	return s.m, nil
}

// apply takes a step of an existing mirror. Steps that only record progress keep the revision.
func (s *mirrorStep) apply(c *mirrorpb.Change) error {
	switch step := c.Step.(type) {
	case *mirrorpb.Change_Create_: // repeated
		return nil
	case *mirrorpb.Change_Set:
		s.m.Settings = step.Set
		return checkMirrorSettings(step.Set)
	case *mirrorpb.Change_AcceptUnmirrored:
		s.acceptUnmirrored()
		return nil
	case *mirrorpb.Change_Checkpoint_:
		return s.checkpoint(step.Checkpoint)
	case *mirrorpb.Change_Report_:
		s.report(step.Report, c.Revision != 0)
		return nil
	case *mirrorpb.Change_Clone_:
		return s.cloneBase(step.Clone)
	}
	s.m.Revision++
	return s.advance(c)
}

func (s *mirrorStep) advance(c *mirrorpb.Change) error {
	switch step := c.Step.(type) {
	case *mirrorpb.Change_Request:
		s.m.Requested = s.m.Revision
		s.clearOutcome()
		return nil
	case *mirrorpb.Change_AddPoint:
		return s.addPoint(step.AddPoint)
	case *mirrorpb.Change_UseTrees:
		return s.useTrees()
	case *mirrorpb.Change_AddTree_:
		return s.addTree(step.AddTree)
	case *mirrorpb.Change_Abandon:
		return s.abandon(step.Abandon)
	case *mirrorpb.Change_Confirm:
		return s.confirm(step.Confirm, c.Generation)
	case *mirrorpb.Change_Stamp:
		return s.stamp(step.Stamp, c.Generation)
	case *mirrorpb.Change_Compare_:
		return s.compare(step.Compare)
	case *mirrorpb.Change_RaiseTerm:
		return s.raiseTerm(step.RaiseTerm)
	case *mirrorpb.Change_Demote:
		return s.demote(step.Demote)
	case *mirrorpb.Change_Yield:
		return s.yield(step.Yield)
	case *mirrorpb.Change_Promote_:
		return s.promote(step.Promote)
	case *mirrorpb.Change_Consent:
		return s.consent()
	case *mirrorpb.Change_Begin:
		return s.begin(step.Begin)
	case *mirrorpb.Change_Commit:
		return s.commit(step.Commit, c.Generation, c.Writers)
	case *mirrorpb.Change_Discard:
		return s.discard()
	}
	return fmt.Errorf("the change of mirror %s has no step: %w", s.m.Name, ErrInvalid)
}

func checkMirrorSettings(s *mirrorpb.Settings) error {
	switch {
	case s.GetInterval() < MinMirrorInterval || s.Interval > MaxMirrorInterval:
		return fmt.Errorf("the interval must be between 1 minute and 30 days: %w", ErrInvalid)
	case s.Bandwidth != 0 && s.Bandwidth < MinMirrorBandwidth:
		return fmt.Errorf("the bandwidth limit must be 0 or at least %d bytes per second: %w", MinMirrorBandwidth, ErrInvalid)
	}
	return nil
}

// newMirror checks the description of a new mirror, and returns it without volumes.
func (s *mirrorStep) newMirror(id []byte, c *mirrorpb.Change_Create) (*mirrorpb.Mirror, error) {
	if err := cmp.Or(checkMirrorName("mirror", c.Name), checkMirrorSettings(c.Settings)); err != nil {
		return nil, err
	}
	all := s.mirrorList()
	switch {
	case len(id) != mirrorpb.IDSize:
		return nil, fmt.Errorf("the ID of the mirror is malformed: %w", ErrInvalid)
	case len(c.Paths) == 0 || len(c.Paths) > MaxMirrorVolumes:
		return nil, fmt.Errorf("a mirror can name 1 to %d volumes and directories, not %d: %w", MaxMirrorVolumes, len(c.Paths), ErrInvalid)
	case !peerTable{s.txn}.get(c.Peer).GetPaired():
		return nil, fmt.Errorf("%s: %w", shorten(c.Peer), ErrUnknownPeer)
	case slices.ContainsFunc(all, func(m *mirrorpb.Mirror) bool { return m.Name == c.Name }):
		return nil, fmt.Errorf("mirror %s %w", c.Name, ErrExists)
	case len(all) >= MaxMirrors:
		return nil, refusef("the cluster already has the maximum of %d mirrors", MaxMirrors)
	}
	return &mirrorpb.Mirror{Id: id, Name: c.Name, Peer: c.Peer, Settings: c.Settings, Created: s.now, Revision: 1}, nil
}

// create makes existing volumes the primary of a new mirror.
func (s *mirrorStep) create(id []byte, c *mirrorpb.Change_Create) (err error) {
	if s.m, err = s.newMirror(id, c); err != nil {
		return err
	}
	s.m.Founder, s.m.Role, s.m.Term, s.m.Trees = true, mirrorpb.Role_PRIMARY, 1, c.Trees
	var files []*File
	for _, path := range c.Paths {
		f, err := (&View{s.txn}).Lookup(path)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(files, func(other *File) bool { return other.ID == f.ID }) {
			return fmt.Errorf("%s is listed twice: %w", f.Path, ErrInvalid)
		}
		if err := cmp.Or(s.checkUnfollowed(f), s.checkMirrorable(f)); err != nil {
			return err
		}
		files = append(files, f)
	}
	if c.Trees {
		files = s.follow(files)
	}
	s.enlist(files)
	return nil
}

func (s *mirrorStep) checkMirrorable(f *File) error {
	switch n := f.Node; {
	case len(n.Mirror) > 0:
		return refusef("%s already belongs to mirror %s", f.Path, s.mirror(n.Mirror).GetName())
	case s.m.Trees && n.Directory:
		return s.checkFollowable(f)
	case f.UUID == nil || n.Removed || n.Disk != "" && !s.m.Trees:
		return fmt.Errorf("%s is not a volume: %w", f.Path, ErrInvalid)
	case s.m.Trees && IsFile(n):
		return nil
	case s.m.Trees && n.Size > 0 && n.Incoming == nil && !n.Flattening:
		return nil
	case n.Small != 0 || n.Capacity > n.Size || n.Holder.GetLengths() || n.Size == 0 || n.Size%mirrorSector != 0:
		return refusef("%s cannot be mirrored, because a mount controls its size or that is not a positive multiple of %d", f.Path, mirrorSector)
	case n.Incoming != nil:
		return fmt.Errorf("%s: %w", f.Path, ErrImporting)
	case n.Flattening:
		return fmt.Errorf("%s: %w", f.Path, ErrFlattening)
	}
	return nil
}

func (s *mirrorStep) enlist(files []*File) {
	for _, f := range files {
		if s.m.Volumes = append(s.m.Volumes, f.UUID); s.m.Trees {
			s.m.Names = append(s.m.Names, &mirrorpb.NamedVolume{Uuid: f.UUID, Path: f.Path})
		} else {
			f.Node.Mirror = s.m.Id
			s.putNode(f.ID, f.Node)
		}
	}
}

// remove turns the volumes into ordinary ones. Those of a secondary keep the contents of the base,
// or are deleted if they have never been complete.
func (s *mirrorStep) remove() error {
	if s.m.Incoming != nil && s.m.Base == nil {
		return s.removeIncomplete()
	}
	if err := s.discard(); err != nil {
		return err
	}
	s.m.Base, s.m.Unsent = nil, nil
	s.sweep()
	s.markEntries(nil)
	for _, id := range s.m.Volumes {
		if f := s.byUUID(id); f != nil && s.owns(f.Node) {
			f.Node.Mirror = nil
			s.putNode(f.ID, f.Node)
		}
	}
	s.delete(s.mirrors, mirrorKey(s.m.Id))
	return nil
}

func (s *mirrorStep) removeIncomplete() error {
	files, err := s.idleVolumes()
	if err != nil {
		return err
	}
	if s.m.Trees {
		s.delete(s.mirrors, mirrorKey(s.m.Id))
		return s.clearIncomplete()
	}
	for _, f := range files {
		if f.Node.Target != "" {
			return fmt.Errorf("%s is %w as a LUN of target %s; remove the LUN first", f.Path, ErrInUse, f.Node.Target)
		}
	}
	for _, f := range files {
		s.forgetVolume(f.ID, f.Node)
	}
	s.delete(s.mirrors, mirrorKey(s.m.Id))
	return nil
}

// report counts the bytes that a worker has sent. Its outcome counts only if the worker has named
// the revision that it applies to.
func (s *mirrorStep) report(c *mirrorpb.Change_Report, hasOutcome bool) {
	s.m.Sent = countSession(s.m.Sent, c.GetSession(), c.GetSent())
	if c != nil && c.PlainPeer != nil {
		s.m.PlainPeer = *c.PlainPeer
	}
	if c != nil && c.OlderPeer != nil {
		s.m.OlderPeer = *c.OlderPeer
	}
	if hasOutcome {
		s.m.Standoff, s.m.Checked = c.GetStandoff(), s.now
		text := strings.ToValidUTF8(c.GetError()[:min(len(c.GetError()), maxMirrorError)], "")
		s.m.Error = strings.Join(strings.FieldsFunc(text, unicode.IsControl), " ") // the peer may have written it
	}
}

func (s *mirrorStep) clearOutcome() { s.m.Standoff, s.m.Error = mirrorpb.Standoff_NONE, "" }

func countSession(c *mirrorpb.Counter, session, total uint64) *mirrorpb.Counter {
	if total == 0 {
		return c
	}
	counted := uint64(0)
	if c.GetSession() == session {
		counted = c.GetOfSession()
	}
	total = max(total, counted)
	return &mirrorpb.Counter{Total: c.GetTotal() + total - counted, Session: session, OfSession: total}
}

// checkMirrors: a mirror has its volumes and all snapshots of its points.
func (v *View) checkMirrors() (err error) {
	for _, m := range v.mirrorList() {
		files, err := v.mirrorVolumes(m)
		if err != nil && !m.Trees {
			return err
		}
		for _, p := range m.Points() {
			if err := v.checkPoint(m, p, files); err != nil {
				return fmt.Errorf("mirror %s: %v: %w", m.Name, err, ErrCorrupt)
			}
		}
	}
	v.Files(func(id uint64, n *fsmpb.Node) bool {
		if len(n.Mirror) > 0 && (v.mirror(n.Mirror) == nil || n.ReplacedBy != 0) {
			err = fmt.Errorf("file %d belongs to no mirror %x: %w", id, n.Mirror, ErrCorrupt)
		}
		return err == nil
	})
	return err
}

// checkPoint permits a tree to lose snapshots, since its volumes can be deleted.
func (v *View) checkPoint(m *mirrorpb.Mirror, p *mirrorpb.Point, files []*File) (err error) {
	if !m.Trees {
		_, err = v.pointSnapshots(m, p.Id, files)
	} else if t := v.tree(m, p.Id); t == nil || len(t.Members()) != len(p.Sizes) {
		err = fmt.Errorf("point %x lacks its tree", p.Id)
	}
	return err
}

// CheckKnown refuses a request that would enter the log as it is, if it has fields that this
// version does not know. Such an entry would stop every metadata server.
func CheckKnown(request proto.Message) error {
	if !known(request.ProtoReflect()) {
		return fmt.Errorf("the request has fields of a newer version; upgrade the metadata servers: %w", ErrInvalid)
	}
	return nil
}
