package fsm

import (
	"bytes"
	"fmt"
	"path"
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// idleVolumes returns the mirror's volumes if each was closed cleanly, so that no write is in
// flight and all data is on stable storage.
func (s *mirrorStep) idleVolumes() ([]*File, error) {
	files, err := s.mirrorFiles(s.m)
	if slices.ContainsFunc(files, func(f *File) bool { return !f.IdleFor(s.m) }) {
		return nil, changedMeanwhile(s.m)
	}
	return files, err
}

// Idle reports whether the file has no holder, and its last one closed it cleanly.
func (f *File) Idle() bool { return f.Node.Holder == nil && f.Node.Clean }

// IdleFor is Idle for the steps of a mirror. A file must also have only zeros beyond its end.
func (f *File) IdleFor(m *mirrorpb.Mirror) bool {
	switch {
	case !m.Trees:
		return f.Idle()
	case f.Node.Small != 0:
		return f.Node.Holder == nil
	}
	return f.Idle() && f.Node.Capacity == 0
}

// pointSnapshots returns the snapshots of a point, which must all be readable.
func (tx *txn) pointSnapshots(m *mirrorpb.Mirror, point []byte, files []*File) ([]*fsmpb.Snapshot, error) {
	all := make([]*fsmpb.Snapshot, len(files))
	for i, f := range files {
		s, err := tx.liveSnapshot(m.SnapshotID(point, i))
		if err != nil {
			return nil, err
		}
		if all[i] = s; tx.volumeOf(s.File) != f.ID {
			return nil, fmt.Errorf("snapshot %s does not belong to %s: %w", snapshotName(s.Id), f.Path, ErrInvalid)
		}
	}
	return all, nil
}

// addPoint records a point whose snapshots a worker has taken.
func (s *mirrorStep) addPoint(id []byte) error {
	if s.m.Trees {
		return changedMeanwhile(s.m)
	}
	files, err := s.mirrorVolumes(s.m)
	if err != nil {
		return err
	}
	snapshots, err := s.pointSnapshots(s.m, id, files)
	if err != nil || !s.takesPoint(id) {
		return changedMeanwhile(s.m) // another worker may have swept the snapshots
	}
	p := &mirrorpb.Point{Id: id, Taken: snapshots[0].Created, Revision: s.m.Revision, Generation: s.m.Base.GetGeneration()}
	for _, snapshot := range snapshots {
		p.Sizes = append(p.Sizes, snapshot.Size)
	}
	s.m.Unsent = []*mirrorpb.Point{p}
	s.sweep()
	return nil
}

func (s *mirrorStep) takesPoint(id []byte) bool {
	return s.m.Role == mirrorpb.Role_PRIMARY && len(s.m.Unsent) == 0 && s.m.Point(id) == nil
}

// takePoint takes the snapshots of a point itself, which is possible while all volumes are idle.
func (s *mirrorStep) takePoint(id []byte, taken int64) (*mirrorpb.Point, error) {
	files, err := s.idleVolumes()
	if err != nil {
		return nil, err
	}
	if s.m.Trees {
		return s.takeTree(id, taken)
	}
	p, c := &mirrorpb.Point{Id: id, Taken: taken, Revision: s.m.Revision}, &fsmpb.TakeSnapshots{}
	for i, f := range files {
		snapshot := &fsmpb.Snapshot{Id: s.m.SnapshotID(id, i), Layer: f.Node.Layers[len(f.Node.Layers)-1],
			Name: mirrorpb.SnapshotName(id), Description: metapb.MirrorDescription, Created: taken}
		if len(id) != mirrorpb.IDSize || s.snapshot(snapshot.Id) != nil {
			return nil, fmt.Errorf("point %x is malformed or was used before: %w", id[:min(len(id), mirrorpb.IDSize)], ErrInvalid)
		}
		c.Files = append(c.Files, &fsmpb.TakeSnapshot{File: f.ID, Epoch: f.Node.Epoch, Idle: true, Snapshot: snapshot})
		p.Sizes = append(p.Sizes, f.Node.Size)
	}
	_, err = s.takeSnapshots(c)
	return p, err
}

// stamp records the generation in which the transfer of a point begins (R22base).
func (s *mirrorStep) stamp(id []byte, generation uint64) error {
	if len(s.m.Unsent) == 0 || !bytes.Equal(s.m.Unsent[0].Id, id) {
		return changedMeanwhile(s.m)
	}
	s.m.Unsent[0].Generation = generation
	return nil
}

// confirm makes a point the base, now that the peer has it. The generation is the one that the
// sender acted on, which is 0 if the sender is too old to know of generations.
func (s *mirrorStep) confirm(id []byte, generation uint64) error {
	at := slices.IndexFunc(s.m.Unsent, func(p *mirrorpb.Point) bool { return bytes.Equal(p.Id, id) })
	if at < 0 {
		return changedMeanwhile(s.m)
	}
	s.m.Base, s.m.Unsent = s.m.Unsent[at], s.m.Unsent[at+1:]
	s.m.Base.Generation = generation
	s.clearOutcome()
	s.sweep()
	return nil
}

// compare records whether anything was written between a point and the preceding one.
func (s *mirrorStep) compare(c *mirrorpb.Change_Compare) error {
	p := s.m.Point(c.GetPoint())
	if p == nil {
		return changedMeanwhile(s.m)
	}
	if p.Difference = mirrorpb.Point_UNCHANGED; c.Changed {
		p.Difference = mirrorpb.Point_CHANGED
	}
	return nil
}

// sweep deletes the mirror's snapshots that belong to none of its points, including those that a
// failed worker has left. Snapshots that a user has protected stay, and clones keep their data.
func (s *mirrorStep) sweep() {
	if s.m.Trees {
		s.sweepTrees()
		return
	}
	for i, volume := range s.m.Volumes {
		f := s.byUUID(volume)
		if f == nil {
			continue
		}
		for _, snapshot := range seen(s.volumeSnapshots(f.ID)) {
			if !isOfPoint(s.m, i, snapshot.Id) {
				s.release(snapshot)
			}
		}
	}
}

// release deletes a snapshot if it was taken for mirroring.
func (s *mirrorStep) release(snapshot *fsmpb.Snapshot) {
	if snapshot.GetDescription() != metapb.MirrorDescription {
		return
	}
	c := &fsmpb.DeleteSnapshot{Id: snapshot.Id}
	if s.cloned(snapshot) != nil {
		c.Deferred = max(s.now, 1)
	}
	_, _ = s.deleteSnapshot(c) // fails only for a protected snapshot
}

func isOfPoint(m *mirrorpb.Mirror, volume int, snapshot []byte) bool {
	return slices.ContainsFunc(m.Points(), func(p *mirrorpb.Point) bool { return bytes.Equal(m.SnapshotID(p.Id, volume), snapshot) })
}

// planRollback returns the commands that roll all volumes back to a point. None of them can fail.
func (s *mirrorStep) planRollback(point []byte) (plan []*fsmpb.SwitchSnapshot, err error) {
	files, err := s.idleVolumes()
	if err != nil {
		return nil, err
	}
	for i, f := range files {
		c := &fsmpb.SwitchSnapshot{Id: s.m.SnapshotID(point, i), File: f.ID, Epoch: f.Node.Epoch}
		if _, _, err := s.checkSwitch(c); err != nil {
			return nil, err
		}
		plan = append(plan, c)
	}
	return plan, nil
}

func (s *mirrorStep) rollBack(plan []*fsmpb.SwitchSnapshot) {
	for _, c := range plan {
		if _, err := s.switchTo(c); err != nil {
			s.fail(fmt.Errorf("mirror %s: %v: %w", s.m.Name, err, ErrCorrupt))
		}
	}
}

// cloneBase clones the base of every volume below a directory.
func (s *mirrorStep) cloneBase(c *mirrorpb.Change_Clone) error {
	if s.m.Base == nil {
		return refusef("mirror %s has not completed its first synchronization", s.m.Name)
	}
	if s.m.Trees {
		return s.cloneTree(s.tree(s.m, s.m.Base.Id), c.GetDirectory(), c.GetNonce())
	}
	files, err := s.mirrorVolumes(s.m)
	if err != nil {
		return err
	}
	paths := make([]string, len(files))
	for i, f := range files {
		paths[i] = path.Join(c.GetDirectory(), f.Path)
	}
	_, err = s.createAll(paths, func(i int) (*File, error) {
		creation := &fsmpb.Creation{Uuid: s.m.SnapshotID(c.GetNonce(), i)} // a repeated step finds the same clones
		return s.clone(&fsmpb.CloneNode{Snapshot: s.m.SnapshotID(s.m.Base.Id, i), Path: paths[i], Created: s.now, Creation: creation})
	})
	return err
}

// createAll creates a volume at each path, and the directories above them, or nothing.
func (s *mirrorStep) createAll(paths []string, create func(i int) (*File, error)) (files []*File, err error) {
	first := number(s.cluster.Get(lastNodeKey)) + 1
	for i := 0; i < len(paths) && err == nil; i++ {
		var f *File
		if err = s.createParents(paths[i]); err == nil {
			f, err = create(i)
		}
		files = append(files, f)
	}
	for id := number(s.cluster.Get(lastNodeKey)); err != nil && id >= first; id-- {
		s.forgetNode(id, s.node(id))
	}
	return files, err
}

func (s *mirrorStep) createParents(file string) error {
	parts, err := splitPath(file)
	for i := 1; i < len(parts) && err == nil; i++ {
		directory := "/" + path.Join(parts[:i]...)
		if _, _, missing := s.find(directory); missing != nil {
			_, err = s.txn.create(&fsmpb.CreateNode{Path: directory, Directory: true, Created: s.now})
		}
	}
	return err
}
