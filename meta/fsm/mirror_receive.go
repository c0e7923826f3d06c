package fsm

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// checkOffer checks what does not depend on the state. The peer controls every field.
func checkOffer(o *mirrorpb.Offer, volumes int) error {
	badSize := func(size uint64) bool { return size == 0 || size > MaxSize || size%mirrorSector != 0 }
	if len(o.GetPoint()) != mirrorpb.IDSize || o.Term == 0 || o.Term > maxMirrorTerm || len(o.Sizes) != volumes || slices.ContainsFunc(o.Sizes, badSize) {
		return fmt.Errorf("the offer has a malformed point, term or size: %w", ErrInvalid)
	}
	return checkMirrorSettings(o.Settings)
}

// checkFormat is checkOffer for an existing mirror, which never gives up its trees.
func (s *mirrorStep) checkFormat(o *mirrorpb.Offer) error {
	switch {
	case o.GetTree() != nil:
		return checkOffer(o, 0)
	case s.m.Trees:
		return refusef("mirror %s needs a newer release on the sending host; upgrade it", s.m.Name)
	}
	return checkOffer(o, len(s.m.Volumes))
}

// createSecondary creates a mirror that the peer offers. It uses only volumes that it creates.
func (s *mirrorStep) createSecondary(id []byte, p *mirrorpb.Peer, o *mirrorpb.Offer) (err error) {
	if len(o.Base) > 0 {
		return ErrUnknownMirror
	}
	if o.Tree != nil {
		return s.createWithTree(id, p, o)
	}
	if s.m, err = s.newMirror(id, &mirrorpb.Change_Create{Name: o.Name, Peer: p.Name, Paths: o.Paths, Settings: o.Settings}); err != nil {
		return err
	}
	if err := checkOffer(o, len(o.Paths)); err != nil {
		return err
	}
	paths := make([]string, len(o.Paths))
	for i, offered := range o.Paths {
		if parts, err := splitPath(offered); err != nil || len(parts) == 0 || strings.ContainsRune(path.Base(offered), '@') {
			return fmt.Errorf("%q is not the path of a volume: %w", shorten(offered), ErrInvalid)
		}
		paths[i] = path.Join(p.Directory, offered)
	}
	files, err := s.createAll(paths, func(i int) (*File, error) {
		return s.txn.create(&fsmpb.CreateNode{Path: paths[i], Size: o.Sizes[i], Created: s.now})
	})
	if err != nil {
		return err
	}
	s.enlist(files)
	s.expect(o)
	return nil
}

// expect makes this site the secondary that receives an offered point.
func (s *mirrorStep) expect(o *mirrorpb.Offer) {
	s.m.Role, s.m.Term, s.m.Settings, s.m.Consent = mirrorpb.Role_SECONDARY, o.Term, o.Settings, false
	s.m.Incoming = &mirrorpb.Incoming{Point: &mirrorpb.Point{Id: o.Point, Sizes: o.Sizes, Taken: s.now - min(max(o.Age, 0), s.now)}}
	for range o.Sizes {
		s.m.Incoming.Volumes = append(s.m.Incoming.Volumes, &mirrorpb.Incoming_Progress{})
	}
	s.clearOutcome()
}

// begin accepts an offer, or resumes it. It first gives the volumes the contents of the offer's
// base.
func (s *mirrorStep) begin(o *mirrorpb.Offer) error {
	if err := s.checkFormat(o); err != nil {
		return err
	}
	m, base := s.m, s.m.Point(o.Base)
	switch {
	case m.Role == mirrorpb.Role_PRIMARY, o.Term < m.Term, m.Point(o.Point) != nil, base == nil && (m.Base != nil || len(o.Base) > 0): // R21term
		return changedMeanwhile(m)
	case bytes.Equal(m.Incoming.GetPoint().GetId(), o.Point) && m.Trees == (o.Tree != nil):
		m.Term, m.Settings = o.Term, o.Settings
		return nil
	case o.Tree != nil && len(m.Points()) == 0:
		return s.beginAgain(o)
	case base == nil:
		return refusef("mirror %s has no snapshot in common with the peer; remove it at this site", m.Name)
	}
	diverged := !m.Summary().Equals(o.Base)
	if diverged && !m.Consent { // R21consent
		return changedMeanwhile(m)
	}
	if o.Tree != nil {
		return s.beginTree(o, base, diverged)
	}
	plan, err := s.planBegin(base, o.Sizes, diverged || m.Incoming != nil)
	if err == nil && diverged {
		err = s.keepDiverged()
	}
	if err != nil {
		return err
	}
	s.rollBack(plan)
	s.grow(o.Sizes)
	m.Base, m.Unsent = base, nil
	s.sweep()
	s.expect(o)
	return nil
}

// planBegin checks that the volumes can get new sizes, after a rollback to the base if needed.
func (s *mirrorStep) planBegin(base *mirrorpb.Point, sizes []uint64, rollBack bool) ([]*fsmpb.SwitchSnapshot, error) {
	files, err := s.mirrorVolumes(s.m)
	if err != nil {
		return nil, err
	}
	for i, f := range files {
		if sizes[i] < base.Sizes[i] {
			return nil, fmt.Errorf("%s cannot shrink to %d bytes: %w", f.Path, sizes[i], ErrInvalid)
		}
		if err := s.charge(f.Node.Parent, f.Node.Size, sizes[i]); err != nil {
			return nil, fmt.Errorf("%s: %w", f.Path, err)
		}
		defer s.recount(f.Node.Parent, sizes[i], f.Node.Size) // the volumes may share a quota
	}
	if !rollBack {
		return nil, nil
	}
	return s.planRollback(base.Id)
}

func (s *mirrorStep) grow(sizes []uint64) {
	for i, id := range s.m.Volumes {
		f := s.byUUID(id)
		s.recount(f.Node.Parent, f.Node.Size, sizes[i])
		f.Node.Size = sizes[i]
		s.putNode(f.ID, f.Node)
	}
}

// keepDiverged turns the final point of a demoted site into ordinary snapshots.
func (s *mirrorStep) keepDiverged() error {
	files, err := s.mirrorVolumes(s.m)
	if err != nil {
		return err
	}
	final := s.m.Points()[len(s.m.Points())-1]
	snapshots, err := s.pointSnapshots(s.m, final.Id, files)
	if err != nil {
		return err
	}
	return s.renameDiverged(snapshots, divergedName(final))
}

func divergedName(final *mirrorpb.Point) string {
	return fmt.Sprintf("diverged-%s-%x", time.Unix(final.Taken, 0).UTC().Format("20060102-150405"), final.Id[:2])
}

func (s *mirrorStep) renameDiverged(snapshots []*fsmpb.Snapshot, name string) error {
	for _, snapshot := range snapshots {
		if s.named(snapshot.File, name) != nil {
			return fmt.Errorf("snapshot %s of %s: %w", name, s.pathOf(snapshot.File), ErrExists)
		}
	}
	for _, snapshot := range snapshots {
		snapshot.Name, snapshot.Description = name, metapb.DivergedPrefix+s.m.Name+" did not replicate before a failover"
		delete(snapshot.Labels, metapb.MirrorLabel)
		s.putSnapshot(snapshot)
	}
	return nil
}

func (s *mirrorStep) receives(point []byte) bool {
	return s.m.Role == mirrorpb.Role_SECONDARY && s.m.Incoming != nil && bytes.Equal(s.m.Incoming.Point.Id, point)
}

// receiver returns the file into which a volume of the incoming point is written.
func (s *mirrorStep) receiver(volume uint32, p *mirrorpb.Incoming_Progress) *File {
	if !s.m.Trees {
		return s.byUUID(s.m.Volumes[volume])
	}
	f, _ := (&View{s.txn}).File(p.File) // nil without it
	return f
}

// checkpoint records up to where the holder of a volume has flushed the incoming point.
func (s *mirrorStep) checkpoint(c *mirrorpb.Change_Checkpoint) error {
	p := s.progress(s.m, c.GetVolume())
	if !s.receives(c.GetPoint()) || p == nil {
		return changedMeanwhile(s.m)
	}
	f := s.receiver(c.Volume, p)
	if f == nil || c.Progress.GetOffset() > f.Node.Size {
		return fmt.Errorf("checkpoint at byte %d: %w", c.Progress.GetOffset(), ErrInvalid)
	}
	if _, err := s.held(f.ID, c.Epoch, c.Client); err != nil {
		return changedMeanwhile(s.m)
	}
	if c.Progress.GetOffset() > p.Offset {
		s.clearOutcome()
	}
	p.Offset, p.Done = max(p.Offset, c.Progress.GetOffset()), p.Done || c.Progress.GetDone()
	s.putProgress(c.Volume, p)
	s.m.Received = countSession(s.m.Received, c.Session, c.Received)
	return nil
}

// commit makes the incoming point the base of all volumes at once (R21commit).
func (s *mirrorStep) commit(point []byte, generation uint64, writers *mirrorpb.Writers) error {
	if !s.receives(point) || slices.ContainsFunc(s.allProgress(s.m), func(p *mirrorpb.Incoming_Progress) bool { return !p.GetDone() }) {
		return changedMeanwhile(s.m)
	}
	take := s.takePoint
	if s.m.Trees {
		take = func(point []byte, taken int64) (*mirrorpb.Point, error) { return s.commitTree(point, taken, writers) }
	}
	base, err := take(point, s.m.Incoming.Point.Taken)
	if err != nil {
		return err
	}
	base.Generation = generation
	s.m.Base, s.m.Incoming = base, nil
	s.clearOutcome()
	s.sweep()
	return nil
}

// discard removes the data of an incoming point from the volumes.
func (s *mirrorStep) discard() error {
	if s.m.Incoming == nil {
		return nil
	}
	if s.m.Trees {
		return s.discardTree()
	}
	plan, err := s.planRollback(s.m.Base.GetId())
	if err == nil {
		s.rollBack(plan)
		s.m.Incoming = nil
	}
	return err
}
