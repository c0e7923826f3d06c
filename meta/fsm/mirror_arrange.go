package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/wwid"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// arrangement gives a closed mirror the entries of a tree. It changes and deletes only nodes with
// the mirror's mark, and takes over only empty directories.
type arrangement struct {
	*mirrorStep
	next     *mirrorpb.Tree
	nodes    map[*mirrorpb.Entry]uint64 // of the next tree, as far as they exist
	previous map[uint64]*mirrorpb.Entry // what the mirror has last applied to a node
}

// arrange applies a tree whose members have their data and size already. previous may be nil.
func (s *mirrorStep) arrange(next, previous *mirrorpb.Tree) error {
	owned := slices.DeleteFunc(s.mirrorEntries(s.m), func(e TreeEntry) bool { return !s.owns(e.Node) })
	a := &arrangement{mirrorStep: s, next: next}
	a.match(owned, previous)
	s.m.Warnings, s.m.Omitted = nil, nil
	access := a.releaseAccess(owned)
	a.park()
	if err := a.removeOthers(owned); err != nil {
		return err
	}
	for _, e := range next.Entries {
		if err := a.place(e); err != nil {
			return err
		}
	}
	if err := a.identify(); err != nil {
		return err
	}
	noteVacated(s.txn, s.m, s.m.Followed, next.Followed)
	s.m.Followed = next.Followed
	return cmp.Or(a.checkFollowed(), access.restore())
}

// match finds the nodes that stay: members by their files, and all others by path.
func (a *arrangement) match(owned []TreeEntry, previous *mirrorpb.Tree) {
	byPath := map[string]TreeEntry{}
	for _, e := range owned {
		byPath[e.Path] = e
	}
	a.nodes, a.previous = map[*mirrorpb.Entry]uint64{}, map[uint64]*mirrorpb.Entry{}
	for _, e := range previous.GetEntries() {
		if e.Kind == mirrorpb.Entry_MEMBER {
			a.previous[a.holderOf(e)] = e
		} else {
			a.previous[byPath[e.Path].ID] = e
		}
	}
	delete(a.previous, 0)
	for _, e := range a.next.Entries {
		have := byPath[e.Path].Node
		switch {
		case e.Kind == mirrorpb.Entry_MEMBER:
			a.nodes[e] = e.Local.File
		case have == nil || kindOf(have) != e.Kind || have.Link != e.Link:
		case e.Kind != mirrorpb.Entry_SMALL_FILE || have.Small != 0:
			a.nodes[e] = byPath[e.Path].ID
		}
	}
}

// park frees the names of the members that move, which may swap them. No user can choose the
// temporary names.
func (a *arrangement) park() {
	for _, e := range a.next.Members() {
		if id := a.nodes[e]; a.pathOf(id) != e.Path {
			a.move(id, a.node(id), Root, "\x00"+strconv.FormatUint(id, 10))
		}
	}
}

func (a *arrangement) removeOthers(owned []TreeEntry) error {
	stays := map[uint64]bool{}
	for _, id := range a.nodes {
		stays[id] = true
	}
	for _, e := range slices.Backward(owned) {
		if stays[e.ID] {
			continue
		}
		n := a.node(e.ID)
		n.Mirror = nil
		a.putNode(e.ID, n)
		if n.Directory && (!a.isEmpty(e.ID) || n.Quota != nil) { // it has something of this site's own
			continue
		}
		var err error
		switch previous := a.previous[e.ID]; {
		case a.m.Base == nil: // it has never been complete, so no trash must keep it
			a.forgetVolume(e.ID, n)
		case a.isDeletedNamed(previous):
			err = a.retain(e, previous)
		default:
			err = a.removeEntry(e.ID, e.Path, previous)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeEntry deletes a node as a user would. Its exports and LUN are removed already, so a guard
// stands in for them while the trash records who may access it.
func (a *arrangement) removeEntry(id uint64, file string, previous *mirrorpb.Entry) (err error) {
	if previous != nil && isRestrictedEntry(previous) {
		err = a.guard(file)
		defer a.delete(a.exports, []byte(guardName(file)))
	}
	if err == nil {
		_, err = a.txn.remove(&fsmpb.RemoveNode{Path: file, Force: true, Deferred: max(a.now, 1), KeepSnapshots: a.spareProtected(id)})
	}
	return err
}

// spareProtected reports whether a volume has a protected snapshot, which the peer's user has never
// seen. If so, it deletes the snapshots of mirrors and backups, since the others are to stay.
func (a *arrangement) spareProtected(volume uint64) bool {
	all := seen(a.volumeSnapshots(volume))
	if !slices.ContainsFunc(all, (*fsmpb.Snapshot).GetProtected) {
		return false
	}
	for _, s := range all {
		if metapb.IsBackupSnapshot(s) || s.Description == metapb.MirrorDescription && !s.Protected {
			a.hide(a.snapshot(s.Id)) // read again, since hiding another one may have changed its parent
		}
	}
	return true
}

func inTheWay(file string) error {
	return fmt.Errorf("%s %w at the secondary site, and does not belong to the mirror; rename or delete it there", file, ErrExists)
}

// place gives an entry its node at its path.
func (a *arrangement) place(e *mirrorpb.Entry) error {
	if err := a.createAbove(a.next, e.Path); err != nil {
		return err
	}
	there, parent, name, err := a.walk(e.Path)
	if err != nil {
		return err
	}
	id, in := a.nodes[e], a.node(parent)
	switch {
	case !in.Directory || len(in.Mirror) > 0 && !a.owns(in):
		return inTheWay(path.Dir(e.Path))
	case there != 0 && there == id:
	case there != 0 && e.Kind == mirrorpb.Entry_DIRECTORY && a.isVacant(there):
		id = there
	case there != 0:
		return inTheWay(e.Path)
	case id != 0:
		err = a.unpark(id, parent, name)
	default:
		id, err = a.createEntry(e, e.Path)
	}
	if err == nil {
		a.nodes[e], err = id, a.update(id, e, a.previous[id], a.m.Id)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", e.Path, err)
	}
	return nil
}

func (tx *txn) isVacant(directory uint64) bool {
	n := tx.node(directory)
	return n.Directory && len(n.Mirror) == 0 && tx.isEmpty(directory)
}

func (a *arrangement) unpark(id, parent uint64, name string) error {
	n := a.node(id)
	a.recount(Root, charged(n), 0)
	err := a.roomBelow(parent, 0, charged(n))
	a.recount(Root, 0, charged(n))
	a.move(id, n, parent, name)
	return err
}

// createAbove creates the missing directories above a path, as the tree describes them.
func (s *mirrorStep) createAbove(t *mirrorpb.Tree, file string) error {
	directory := path.Dir(file)
	if _, _, err := s.find(directory); err == nil || len(directory) <= 1 {
		return nil
	}
	if err := s.createAbove(t, directory); err != nil {
		return err
	}
	f, err := s.txn.create(&fsmpb.CreateNode{Path: directory, Directory: true, Created: s.now})
	i := slices.IndexFunc(t.Above, func(e *mirrorpb.Entry) bool { return e.Path == directory && e.Kind == mirrorpb.Entry_DIRECTORY })
	if err != nil || i < 0 {
		return err
	}
	return s.update(f.ID, t.Above[i], nil, nil)
}

// createEntry creates an entry that is not a member, without its content.
func (s *mirrorStep) createEntry(e *mirrorpb.Entry, file string) (uint64, error) {
	f, err := s.txn.create(&fsmpb.CreateNode{Path: file, Directory: e.Kind == mirrorpb.Entry_DIRECTORY, Created: e.Created,
		File: e.Kind == mirrorpb.Entry_SMALL_FILE})
	if err != nil {
		return 0, err
	}
	if f.Node.Link = e.Link; e.Kind == mirrorpb.Entry_SMALL_FILE {
		f.Node.Small = 1
	}
	s.putNode(f.ID, f.Node)
	return f.ID, nil
}

// update gives a node the content and the settings of an entry, and a mirror's mark. A setting that
// has not changed since the previous entry stays as this site's administrator has left it.
func (s *mirrorStep) update(id uint64, e, previous *mirrorpb.Entry, mirror []byte) error {
	n := s.node(id)
	if n.Small != 0 && !bytes.Equal(s.contents.Get(nodeKey(id)), e.Content) {
		if _, err := s.writeContent(&fsmpb.WriteContent{Id: id, Revision: n.Small, Epoch: n.Epoch, Content: e.Content}); err != nil {
			return err
		}
		n = s.node(id)
	}
	before := proto.CloneOf(n)
	n.Mirror, n.Labels, n.Posix = mirror, e.Labels, cmp.Or(convert[fsmpb.Posix](e.Posix), n.Posix)
	if e.IsFile && e.Kind == mirrorpb.Entry_MEMBER && !IsFile(n) { // it was received without a tree
		n.Token = restoredToken
	}
	if previous == nil || !proto.Equal(e.Schedule, previous.Schedule) {
		if n.Schedule = convert[fsmpb.Schedule](e.Schedule); retention(n.Schedule) == 0 {
			n.Schedule = nil
		}
	}
	if !proto.Equal(n, before) {
		s.putNode(id, n)
	}
	if previous != nil && proto.Equal(e.Attributes, previous.Attributes) {
		return nil
	}
	own := s.attributesFor(e, n.Own, n.Parent)
	if !n.Directory && own.ChunkSize != n.ChunkSize {
		own.ChunkSize = 0
	}
	if proto.Equal(own, n.Own) {
		return nil
	}
	kept := placementOf(n.Own) // setAttributes must see the policy that the chunks are counted under
	n.Own = kept
	s.putNode(id, n)
	_, err := s.setAttributes(&fsmpb.SetAttributes{Path: s.pathOf(id), Attributes: own})
	return err
}

// placementOf includes encoding and compression. Trees do not carry them, so each site has its own.
func placementOf(a *fsmpb.Attributes) *fsmpb.Attributes {
	return placementGroup.copy(&fsmpb.Attributes{}, a)
}

// attributesFor returns the own attributes for an entry's node. The node keeps its replicas,
// failure domain and tier unless this cluster has the chunk servers for those of the entry.
func (s *mirrorStep) attributesFor(e *mirrorpb.Entry, have *fsmpb.Attributes, parent uint64) *fsmpb.Attributes {
	offered := convert[fsmpb.Attributes](e.Attributes)
	own := override(placementOf(have), offered)
	if s.m.OlderPeer && own.WriteCache == 0 && have.GetWriteCache() == metapb.WriteCacheOff {
		own.WriteCache = metapb.WriteCacheOff // the peer never got it, and a failback must not cost durability
	}
	if proto.Size(placementOf(offered)) > 0 && !s.canPlace(s.policyFrom(own, parent)) {
		placementGroup.copy(own, have)
	}
	return own
}

func (tx *txn) canPlace(p Policy) bool {
	var places []topology.Place
	for _, server := range (&View{tx}).Servers() {
		if !server.Dropped && !server.Releasing && server.Tier+1 == p.Tier {
			places = append(places, topology.Place{Server: server.Id, Host: server.Host, Location: server.Location})
		}
	}
	return topology.Spread(p.Domain, places) >= int(p.Norm)
}

// identify gives the volumes the primary's UUIDs and serial numbers, and records the named ones. A
// file, or a volume from before the mirror had trees, keeps its own if the UUID is taken.
func (a *arrangement) identify() error {
	a.m.Volumes = nil
	for _, e := range a.next.Entries {
		id := a.nodes[e]
		if len(e.Uuid) == 0 || a.node(id).Directory || e.Link != "" {
			continue
		}
		isNew := e.From == 0 && a.previous[id] == nil || len(a.volumeSnapshots(id)) == 0 // the second: its file was moved away here
		if err := a.adopt(id, e); err != nil && isNew && !e.IsFile {
			return err
		} else if err != nil && !e.IsFile {
			a.warn("%s keeps its own UUID: %v", e.Path, err)
		}
		if e.Named {
			a.m.Volumes = append(a.m.Volumes, a.uuidOf(id, a.node(id)))
		}
	}
	return nil
}

func (a *arrangement) adopt(id uint64, e *mirrorpb.Entry) error {
	n := a.node(id)
	if bytes.Equal(a.uuidOf(id, n), e.Uuid) {
		return nil
	}
	if other := a.byUUID(e.Uuid); other != nil {
		return refusef("%s has the UUID of another volume at the secondary site; delete the volume with UUID %s there, "+
			"but clone it first if you need its data", e.Path, snapshotName(e.Uuid))
	}
	rest, isOwn := bytes.CutPrefix(e.Uuid, a.uuidPrefix())
	if !isOwn {
		n.Creation = &fsmpb.Creation{Uuid: e.Uuid, Serial: e.Serial}
		a.putNode(id, n)
		return nil
	}
	// The volume was created here, and deleted before a failback.
	identity := number(rest) &^ uuidVariant
	holder := a.node(identity)
	isAssigned := identity != 0 && identity != number(rest) && identity < id
	isOther := holder != nil && (holder.Directory || holder.Link != "" || a.uuidOf(identity, holder) != nil)
	if !isAssigned || isOther && !hasUUID(a.m.Retained, a.uuidOf(identity, holder)) {
		return fmt.Errorf("%s: this cluster has not assigned UUID %s to a volume: %w", e.Path, snapshotName(e.Uuid), ErrInvalid)
	}
	n.Creation, n.Identity, n.MarkedSerial = nil, identity, wwid.IsMarked([serialSize]byte(e.Serial))
	a.putNode(id, n)
	return nil
}

// checkFollowed keeps a peer from following what is not its own, which a failover would send to it.
func (a *arrangement) checkFollowed() error {
	for _, followed := range a.m.Followed {
		_, n, err := a.find(path.Clean(followed))
		if isDirectory := strings.HasSuffix(followed, "/"); (err == nil || isDirectory) && (!a.owns(n) || n.Directory != isDirectory) {
			return inTheWay(followed)
		}
	}
	return nil
}

// cloneTree creates a writable copy of a tree below a directory. Its volumes get new UUIDs, which
// derive from the nonce, so that a repeated step finds them.
func (s *mirrorStep) cloneTree(t *mirrorpb.Tree, directory string, nonce []byte) error {
	t = proto.CloneOf(t)
	t.MapPaths(func(file string) string { return path.Join("/", directory, file) })
	for i, e := range t.Entries {
		creation := &fsmpb.Creation{Uuid: s.m.SnapshotID(slices.Concat(nonce, []byte("clone")), i)}
		if s.byUUID(creation.Uuid) != nil {
			return nil
		}
		if _, n, err := s.find(e.Path); err == nil && n.Directory && e.Kind == mirrorpb.Entry_DIRECTORY && len(n.Mirror) == 0 {
			continue
		}
		if err := cmp.Or(s.checkParentOpen(e.Path), s.createAbove(t, e.Path), s.cloneEntry(e, creation)); err != nil {
			return err
		}
		if isRestrictedEntry(e) {
			if err := s.guard(e.Path); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *mirrorStep) cloneEntry(e *mirrorpb.Entry, creation *fsmpb.Creation) (err error) {
	var id uint64
	if e.Kind == mirrorpb.Entry_MEMBER {
		var f *File
		if f, err = s.clone(&fsmpb.CloneNode{Snapshot: e.Local.Snapshot, Path: e.Path, Created: s.now}); err == nil {
			id = f.ID
		}
	} else {
		id, err = s.createEntry(e, e.Path)
	}
	if err != nil {
		return err
	}
	if n := s.node(id); len(e.Uuid) > 0 {
		if n.Creation = creation; e.IsFile {
			n.Token = restoredToken
		}
		s.putNode(id, n)
	}
	// Labels and schedules would make the copy a part of production.
	return s.update(id, &mirrorpb.Entry{Content: e.Content, Posix: e.Posix}, nil, nil)
}
