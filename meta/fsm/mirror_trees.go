package fsm

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// # Points with trees
//
// Once both sites know trees, each point has one (mirrorpb.Tree). The set of volumes can then
// differ from point to point. Trees are stored apart from the mirror, which every open reads.

const (
	// mirrorTreeLevel: points can have trees.
	mirrorTreeLevel = 13

	// MaxMirrorMembers is the most volumes and files with data in chunks of one point.
	MaxMirrorMembers = 4096
	// MaxMirrorTree is the most bytes of one tree, which must fit into an entry of the log.
	MaxMirrorTree = 8 << 20
)

func treeKey(m *mirrorpb.Mirror, point []byte) []byte { return slices.Concat([]byte("t"), m.Id, point) }

// tree returns the tree of a complete or incoming point, or nil.
func (tx *txn) tree(m *mirrorpb.Mirror, point []byte) *mirrorpb.Tree {
	if t := (&mirrorpb.Tree{}); len(point) > 0 && tx.getMessage(tx.mirrors, treeKey(m, point), t) {
		return t
	}
	return nil
}

// MirrorTree returns the tree of a point with its lost snapshots marked, or nil.
func (v *View) MirrorTree(m *mirrorpb.Mirror, point []byte) *mirrorpb.Tree {
	t := v.tree(m, point)
	for _, e := range t.Members() {
		_, err := v.liveSnapshot(e.Local.Snapshot)
		e.Local.Lost = err != nil
	}
	return t
}

// MirrorLabels returns the labels of the snapshots of a mirror with trees.
func MirrorLabels(m *mirrorpb.Mirror) map[string]string {
	return map[string]string{metapb.MirrorLabel: hex.EncodeToString(m.Id)}
}

// putTree stores a tree, and returns its point.
func (s *mirrorStep) putTree(id []byte, t *mirrorpb.Tree, taken int64) *mirrorpb.Point {
	p := &mirrorpb.Point{Id: id, Taken: taken, Revision: s.m.Revision}
	for _, e := range t.Members() {
		p.Sizes = append(p.Sizes, e.Size)
	}
	s.noteNames(t)
	s.putMessage(s.mirrors, treeKey(s.m, id), t)
	return p
}

// useTrees gives the existing points trees, in which the volumes keep their order.
func (s *mirrorStep) useTrees() error {
	if s.m.Trees {
		return nil
	}
	files, err := s.mirrorVolumes(s.m)
	if err != nil {
		return err
	}
	if s.m.Incoming != nil {
		return changedMeanwhile(s.m)
	}
	if !s.m.Founder {
		s.m.Prefix = peerTable{s.txn}.get(s.m.Peer).GetDirectory()
	}
	s.followFiles(files)
	for _, p := range s.m.Points() {
		snapshots, err := s.pointSnapshots(s.m, p.Id, files)
		b := (&View{s.txn}).NewTreeBuilder(s.m)
		for i := 0; i < len(files) && err == nil; i++ {
			err = b.Add(TreeEntry{ID: files[i].ID, Path: files[i].Path, Node: files[i].Node, Root: true}, snapshots[i])
			s.label(snapshots[i])
		}
		if err != nil {
			return err
		}
		s.putTree(p.Id, s.withoutOwnAccess(b.result, p), p.Taken)
	}
	s.m.Trees = true
	return nil
}

// label makes a snapshot from before the mirror had trees a system snapshot.
func (s *mirrorStep) label(snapshot *fsmpb.Snapshot) {
	labels := MirrorLabels(s.m)
	maps.Copy(labels, snapshot.Labels)
	if CheckLabels(labels) == nil {
		snapshot.Labels = labels
		s.putSnapshot(snapshot)
	}
}

// withoutOwnAccess keeps the peer from removing the exports and LUNs that an administrator has
// created for a secondary. The mirror removes only those that its base has.
func (s *mirrorStep) withoutOwnAccess(t *mirrorpb.Tree, p *mirrorpb.Point) *mirrorpb.Tree {
	if p == s.m.Base {
		for _, e := range t.Entries {
			e.Exports, e.SnapshotExports, e.Lun = nil, nil, nil
		}
	}
	return t
}

// addTree records a point whose snapshots the leader has taken.
func (s *mirrorStep) addTree(c *mirrorpb.Change_AddTree) error {
	if !s.m.Trees || s.m.Incoming != nil || !s.takesPoint(c.GetPoint()) {
		return changedMeanwhile(s.m)
	}
	taken := s.now
	for _, e := range c.Tree.Members() {
		snapshot, err := s.liveSnapshot(e.Local.GetSnapshot())
		if err != nil {
			return changedMeanwhile(s.m) // its volume was deleted, or another worker has swept it
		}
		taken = min(taken, snapshot.Created)
	}
	s.m.Unsent = []*mirrorpb.Point{s.putTree(c.Point, c.Tree, taken)}
	s.sweep()
	return nil
}

// takeTree takes a point of idle volumes.
func (s *mirrorStep) takeTree(id []byte, taken int64) (*mirrorpb.Point, error) {
	b, members := (&View{s.txn}).NewTreeBuilder(s.m), 0
	for _, e := range s.mirrorEntries(s.m) {
		if other := s.follower(e.Path); e.Root && other != nil {
			return nil, refusef("%s also belongs to mirror %s; move it elsewhere, or remove one of the mirrors", e.Path, other.Name)
		}
		var snapshot *fsmpb.Snapshot
		var err error
		if kindOf(e.Node) == mirrorpb.Entry_MEMBER {
			snapshot, err = s.takeMember(id, members, e.ID, taken)
			members++
		}
		if err == nil {
			err = b.Add(e, snapshot)
		}
		if err != nil {
			return nil, err
		}
	}
	t, err := b.Tree()
	if err != nil {
		return nil, err
	}
	return s.putTree(id, t, taken), nil
}

func (s *mirrorStep) takeMember(point []byte, member int, file uint64, taken int64) (*fsmpb.Snapshot, error) {
	n := s.node(file)
	snapshot := &fsmpb.Snapshot{Id: s.m.SnapshotID(point, member), Layer: n.Layers[len(n.Layers)-1], Name: mirrorpb.SnapshotName(point),
		Description: metapb.MirrorDescription, Created: taken, Labels: MirrorLabels(s.m)}
	if len(point) != mirrorpb.IDSize || s.snapshot(snapshot.Id) != nil {
		return nil, fmt.Errorf("point %x is malformed or was used before: %w", point[:min(len(point), mirrorpb.IDSize)], ErrInvalid)
	}
	out, err := s.takeSnapshots(&fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{{File: file, Epoch: n.Epoch, Idle: true, Snapshot: snapshot}}})
	if err != nil {
		return nil, err
	}
	return out.Snapshots[0], nil
}

// abandon drops the first unsent point. Its proposer has seen at this revision that the peer cannot
// complete it, and every commit is preceded by a stamp, which changes the revision (R21abandon).
func (s *mirrorStep) abandon(id []byte) error {
	isFinal := len(s.m.Unsent) == 1 && s.m.Role != mirrorpb.Role_PRIMARY
	if len(s.m.Unsent) == 0 || !bytes.Equal(s.m.Unsent[0].Id, id) || isFinal {
		return changedMeanwhile(s.m)
	}
	if s.m.Unsent = s.m.Unsent[1:]; len(s.m.Unsent) > 0 {
		s.m.Unsent[0].Difference = mirrorpb.Point_CHANGED
	}
	s.sweep()
	return nil
}

// sweepTrees is sweep for a mirror with trees. It also finds the snapshots of volumes that were
// deleted or moved away.
func (s *mirrorStep) sweepTrees() {
	s.sweepProgress()
	prefix, needed := treeKey(s.m, nil), map[string]bool{}
	for _, key := range keysWith(s.mirrors, prefix) {
		point := key[len(prefix):]
		isCurrent := s.m.Point(point) != nil || bytes.Equal(s.m.Incoming.GetPoint().GetId(), point)
		for _, e := range s.tree(s.m, point).Members() {
			if needed[string(e.Local.Snapshot)] = isCurrent; !isCurrent {
				s.release(s.snapshot(e.Local.Snapshot))
			}
		}
		if !isCurrent {
			s.delete(s.mirrors, key)
		}
	}
	label := hex.EncodeToString(s.m.Id)
	for _, e := range s.mirrorEntries(s.m) {
		for _, snapshot := range seen(s.volumeSnapshots(e.ID)) {
			if of := snapshot.Labels[metapb.MirrorLabel]; !needed[string(snapshot.Id)] && (of == label || of == "" && s.owns(e.Node)) {
				s.release(snapshot)
			}
		}
	}
}
