package fsm

import (
	"cmp"
	"fmt"
	"path"
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

// # Receiving a tree
//
// Until the commit, the site keeps the names of the base. A member of the base receives its changes
// in place, and a new member is written under a temporary name. The first point has no base to
// keep, so its entries get their names at once.

func wholeSectors(size uint64) uint64 { return (size + mirrorSector - 1) / mirrorSector * mirrorSector }

// createWithTree is createSecondary for an offer with a tree.
func (s *mirrorStep) createWithTree(id []byte, p *mirrorpb.Peer, o *mirrorpb.Offer) (err error) {
	if s.m, err = s.newMirror(id, &mirrorpb.Change_Create{Name: o.Name, Peer: p.Name, Paths: []string{p.Directory}, Settings: o.Settings}); err != nil {
		return err
	}
	s.m.Trees, s.m.Prefix = true, p.Directory
	if err := checkOffer(o, 0); err != nil {
		return err
	}
	return s.expectTree(o)
}

// beginAgain replaces a first point that the peer has abandoned.
func (s *mirrorStep) beginAgain(o *mirrorpb.Offer) error {
	if !s.m.Trees {
		s.m.Trees, s.m.Prefix = true, peerTable{s.txn}.get(s.m.Peer).GetDirectory()
	}
	if err := s.clearIncomplete(); err != nil {
		return err
	}
	return s.expectTree(o)
}

// clearIncomplete deletes all entries of a first point.
func (s *mirrorStep) clearIncomplete() error {
	if err := s.arrange(&mirrorpb.Tree{}, nil); err != nil {
		return err
	}
	s.m.Incoming = nil
	s.sweep()
	return nil
}

// beginTree is the part of begin that gives the site the state of the base, and prepares the files.
func (s *mirrorStep) beginTree(o *mirrorpb.Offer, base *mirrorpb.Point, diverged bool) error {
	if err := s.discard(); err != nil {
		return err
	}
	if err := s.useTrees(); err != nil {
		return err
	}
	if _, err := s.idleVolumes(); err != nil {
		return err
	}
	if diverged {
		if err := s.returnTo(s.tree(s.m, base.Id)); err != nil {
			return err
		}
	}
	s.m.Base, s.m.Unsent = base, nil
	s.sweep()
	return s.expectTree(o)
}

// returnTo replaces the state of a diverged site with an earlier one. Named volumes keep their
// writes in snapshots. Followed entries may be deleted, so they are kept in a directory of clones.
func (s *mirrorStep) returnTo(earlier *mirrorpb.Tree) error {
	point := s.m.Points()[len(s.m.Points())-1]
	final, name := s.tree(s.m, point.Id), divergedName(point)
	followed := &mirrorpb.Tree{Above: final.Above}
	var snapshots []*fsmpb.Snapshot
	for _, e := range final.Entries {
		if snapshot := s.snapshot(e.Local.GetSnapshot()); e.Named && snapshot != nil {
			snapshots = append(snapshots, snapshot)
		} else {
			followed.Entries = append(followed.Entries, e)
		}
	}
	if err := cmp.Or(s.cloneTree(followed, path.Join("/", s.m.Prefix, name), point.Id), s.renameDiverged(snapshots, name)); err != nil {
		return err
	}
	var failure error
	earlier.Entries = slices.DeleteFunc(earlier.Entries, func(e *mirrorpb.Entry) bool {
		if e.Kind != mirrorpb.Entry_MEMBER {
			return false
		}
		file := s.holderOf(e)
		if file == 0 {
			s.m.Partial = true
			return true
		}
		var err error
		e.Local.File, err = s.rollBackMember(file, e)
		failure = cmp.Or(failure, err)
		return false
	})
	if failure != nil {
		return failure
	}
	return s.arrange(earlier, final)
}

// holderOf returns the mirror's file that has a member's snapshot, or 0.
func (s *mirrorStep) holderOf(e *mirrorpb.Entry) uint64 {
	snapshot, err := s.liveSnapshot(e.Local.Snapshot)
	if err != nil || !s.owns(s.node(s.volumeOf(snapshot.File))) {
		return 0
	}
	return s.volumeOf(snapshot.File)
}

// rollBackMember gives a volume the contents of a member's snapshot, and returns its file.
func (s *mirrorStep) rollBackMember(file uint64, e *mirrorpb.Entry) (uint64, error) {
	n := s.node(file)
	if snapshot := s.snapshot(e.Local.Snapshot); snapshot.File == file && snapshot.IdleEpoch == n.Epoch {
		return file, s.setSize(file, e.Size) // no client has opened it since
	}
	f, err := s.switchTo(&fsmpb.SwitchSnapshot{Id: e.Local.Snapshot, File: file, Epoch: n.Epoch})
	if err != nil {
		return 0, err
	}
	return f.ID, nil
}

// setSize changes the size of an idle file that has only zeros beyond the smaller of the two sizes.
func (s *mirrorStep) setSize(file, size uint64) error {
	n := s.node(file)
	if n.Size == size {
		return nil
	}
	if err := s.charge(n.Parent, charged(n), size); err != nil {
		return fmt.Errorf("%s: %w", s.pathOf(file), err)
	}
	n.Size, n.Posix = size, PosixOf(n) // a file that has it may be shorter than its snapshots
	s.putNode(file, n)
	return nil
}

// expectTree records an offered tree as incoming, with a file for each member.
func (s *mirrorStep) expectTree(o *mirrorpb.Offer) error {
	t, base := o.Tree, s.tree(s.m, s.m.Base.GetId()).Members()
	if err := checkOfferedTree(t, len(base)); err != nil {
		return err
	}
	t.MapPaths(func(offered string) string { return path.Join("/", s.m.Prefix, offered) })
	if err := s.checkPlaces(t, base); err != nil {
		return err
	}
	if s.m.Base != nil { // a first point meets its conflicts below
		if err := s.checkOtherMirrors(t); err != nil {
			return err
		}
	}
	s.expect(o)
	for i, e := range t.Members() {
		var earlier *mirrorpb.Entry
		if e.From > 0 {
			earlier = base[e.From-1]
		}
		progress, err := s.prepare(e, earlier, fmt.Sprintf(".%s-%d", mirrorpb.SnapshotName(o.Point), i))
		if err != nil {
			return err
		}
		progress.File = e.Local.File
		s.putProgress(uint32(i), progress)
		s.m.Incoming.Point.Sizes = append(s.m.Incoming.Point.Sizes, progress.Size)
	}
	s.putMessage(s.mirrors, treeKey(s.m, o.Point), t)
	if s.m.Base == nil {
		return s.arrange(withoutAccess(t), nil)
	}
	return nil
}

// prepare finds or creates the file that receives a member. earlier is its entry in the base.
func (s *mirrorStep) prepare(e, earlier *mirrorpb.Entry, temporaryName string) (*mirrorpb.Incoming_Progress, error) {
	file, p := uint64(0), &mirrorpb.Incoming_Progress{Size: wholeSectors(e.Size)}
	if earlier != nil {
		file = s.holderOf(earlier)
	}
	if file == 0 {
		parent := s.directoryAbove(e.Path)
		f, err := s.txn.create(&fsmpb.CreateNode{Path: path.Join(s.pathOf(parent), temporaryName), Size: p.Size, Created: e.Created, File: e.IsFile,
			Attributes: s.attributesFor(e, nil, parent)})
		if err != nil {
			return nil, fmt.Errorf("create %s: %w", e.Path, err)
		}
		f.Node.Mirror = s.m.Id
		s.putNode(f.ID, f.Node)
		e.Local, p.Full = &mirrorpb.Entry_Local{File: f.ID, Generation: f.DataGeneration}, earlier != nil
		return p, nil
	}
	n := s.node(file)
	e.Local = &mirrorpb.Entry_Local{File: file, Generation: s.dataGeneration(n)}
	p.Size, p.Full = max(p.Size, wholeSectors(n.Size)), e.Local.Generation != earlier.Local.Generation // R22base
	p.Full = p.Full || LostChunks{s.txn}.affect(file)                                                  // only the peer can replace lost blocks
	if p.Done = e.Unchanged && !p.Full && e.Size == n.Size; p.Done {
		p.Offset = p.Size
		return p, nil
	}
	return p, s.setSize(file, p.Size)
}

// commitTree gives the site the entries of the incoming tree, and takes their snapshots.
func (s *mirrorStep) commitTree(point []byte, taken int64, writers *mirrorpb.Writers) (*mirrorpb.Point, error) {
	if _, err := s.idleVolumes(); err != nil {
		return nil, err
	}
	t := s.tree(s.m, point)
	for _, e := range t.Members() {
		if err := s.setSize(e.Local.File, e.Size); err != nil {
			return nil, err
		}
	}
	if err := s.arrange(t, s.tree(s.m, s.m.Base.GetId())); err != nil {
		return nil, err
	}
	for i, e := range t.Members() {
		snapshot, err := s.takeMember(point, i, e.Local.File, taken)
		if err != nil {
			return nil, err
		}
		e.Local.Snapshot, e.Local.IdleEpoch = snapshot.Id, snapshot.IdleEpoch
		e.Uuid = s.uuidOf(snapshot.File, s.node(snapshot.File))
	}
	s.m.Partial, t.Writers = false, writers
	return s.putTree(point, t, taken), checkWriters(writers)
}

// discardTree rolls back the members of the base, and deletes the new ones.
func (s *mirrorStep) discardTree() error {
	if _, err := s.idleVolumes(); err != nil {
		return err
	}
	base := s.tree(s.m, s.m.Base.GetId()).Members()
	for _, e := range s.tree(s.m, s.m.Incoming.Point.Id).Members() {
		if e.From == 0 || s.holderOf(base[e.From-1]) != e.Local.File {
			s.forgetVolume(e.Local.File, s.node(e.Local.File))
		} else if _, err := s.rollBackMember(e.Local.File, base[e.From-1]); err != nil {
			return err
		}
	}
	if s.m.Incoming = nil; s.m.Role == mirrorpb.Role_PRIMARY {
		s.markEntries(nil)
	}
	s.sweep()
	return nil
}
