package fsm

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

// # Access to the volumes of a secondary
//
// A volume must not be more accessible than the original, and a peer must not change the access to
// other volumes:
//
//   - Front ends serve a volume to every NBD client unless it has an export or is a LUN. If neither
//     can be applied, the volume gets a guard, an export that admits no client, and a warning.
//   - The mirror changes a target only if all of its LUNs belong to closed mirrors of one peer.
//   - Targets are created stopped. A missing CHAP account gets a random secret that nobody knows.
//   - Host groups belong to a site. A masked LUN admits no initiator until it gets groups here.
//   - An export is created without its address, which this cluster would claim at once. Like that
//     of a target, an address that an administrator has set here stays.
//   - The mirror removes only the exports and LUNs that its previous tree had.

const (
	guardPrefix = "mirror-guard-"
	// nobody is an address that no client has.
	nobody      = "0.0.0.0"
	maxWarnings = 10
)

func guardName(file string) string {
	sum := sha256.Sum256([]byte(file))
	return fmt.Sprintf("%s%x", guardPrefix, sum[:8])
}

func isGuard(e *fsmpb.Export) bool { return strings.HasPrefix(e.Name, guardPrefix) }

func isRestrictedEntry(e *mirrorpb.Entry) bool {
	return len(e.Exports) > 0 || e.Lun != nil || e.Guarded
}

func (s *mirrorStep) guard(file string) error {
	_, err := s.setExport(&fsmpb.SetExport{Export: &fsmpb.Export{Name: guardName(file), Path: file, ReadOnly: true, Clients: []string{nobody}, Created: s.now}})
	return err
}

func (s *mirrorStep) warn(format string, args ...any) {
	if len(s.m.Warnings) < maxWarnings {
		text := fmt.Sprintf(format, args...)
		s.m.Warnings = append(s.m.Warnings, strings.ToValidUTF8(text[:min(len(text), maxMirrorError)], ""))
	}
}

// withoutAccess returns a copy of a tree without exports and LUNs.
func withoutAccess(t *mirrorpb.Tree) *mirrorpb.Tree {
	t = proto.CloneOf(t)
	for _, e := range t.Entries {
		e.Exports, e.SnapshotExports, e.Lun, e.Guarded = nil, nil, nil, false
	}
	return t
}

// accessChange is the part of an arrangement that concerns exports and LUNs.
type accessChange struct {
	*arrangement
	exports     map[uint64][]*fsmpb.Export // that stay, by node
	changeable  []string                   // targets
	addresses   map[string]string          // of the exports that were removed, by name
	maskedDisks []string                   // of the LUNs that stay
}

// releaseAccess removes the exports and LUNs that the next tree changes, before any node moves.
func (a *arrangement) releaseAccess(owned []TreeEntry) *accessChange {
	c := &accessChange{arrangement: a, exports: map[uint64][]*fsmpb.Export{}, addresses: map[string]string{}}
	for _, t := range a.targetList() {
		if a.isPeersTarget(t) {
			c.changeable = append(c.changeable, t.Name)
		}
	}
	next, ids := map[uint64]*mirrorpb.Entry{}, map[string]uint64{}
	for e, id := range a.nodes {
		next[id] = e
	}
	for _, e := range owned {
		ids[e.Path] = e.ID
		c.releaseLun(e.ID, a.previous[e.ID], next[e.ID])
	}
	for _, e := range (&View{a.txn}).Exports() {
		switch id := ids[e.Path]; {
		case id == 0:
		case isGuard(e) || isOutdated(e.Name, a.previous[id], next[id]):
			c.addresses[e.Name] = e.Address
			_ = a.deleteExport(&fsmpb.DeleteExport{Name: e.Name}) // it exists
		default:
			c.exports[id] = append(c.exports[id], e)
		}
	}
	return c
}

// isOutdated reports whether the primary has changed or removed an export. One that is missing from
// a guarded entry has not been applied there.
func isOutdated(name string, previous, next *mirrorpb.Entry) bool {
	before, now := exportIn(previous, name), exportIn(next, name)
	if now == nil {
		return before != nil && !next.GetGuarded()
	}
	return before == nil && now.Address == "" || before != nil && !proto.Equal(withoutAddress(before), withoutAddress(now))
}

func (s *mirrorStep) isPeersTarget(t *fsmpb.Target) bool {
	return len(t.Luns) > 0 && !slices.ContainsFunc(t.Luns, func(l *fsmpb.Lun) bool {
		n := s.node(l.File)
		other := s.mirror(n.Mirror)
		return !s.owns(n) && (!closes(other) || other.Peer != s.m.Peer)
	})
}

// releaseLun removes a volume's LUN if the volume is deleted, or the primary has changed the LUN.
func (c *accessChange) releaseLun(id uint64, previous, next *mirrorpb.Entry) {
	n := c.node(id)
	l := c.lunOn(id, n)
	if l == nil {
		return
	}
	wanted := next.GetLun()
	asWanted := wanted.GetTarget() == n.Target && wanted.GetNumber() == l.Number && wanted.GetReadOnly() == l.ReadOnly &&
		wanted.GetBlockSize() == l.BlockSize && wanted.GetDisk() == n.Disk && (l.Kept || next.GetPath() == c.pathOf(id))
	isOwn := next != nil && (previous.GetLun() == nil || wanted == nil && next.Guarded)
	if asWanted || isOwn {
		return
	}
	t := c.target(n.Target)
	formerInitiatorTable{c.txn}.add(id, n)
	t.Luns = slices.DeleteFunc(t.Luns, func(other *fsmpb.Lun) bool { return other.Number == l.Number })
	c.putTarget(t)
	n.Disk = ""
	c.assignVolume(id, n, "")
}

// restore applies the exports and LUNs of the next tree, once all nodes are in place.
func (c *accessChange) restore() error {
	for _, e := range c.next.Entries {
		id := c.nodes[e]
		for _, export := range c.exports[id] {
			if export.Path != e.Path {
				export.Path = e.Path
				c.putMessage(c.txn.exports, []byte(export.Name), export)
			}
		}
	}
	c.maskedDisks = MaskedDisks(&View{c.txn})
	for _, e := range c.next.Entries {
		if err := c.restoreEntry(c.nodes[e], e); err != nil {
			return err
		}
	}
	for _, name := range c.changeable {
		if t := c.target(name); t != nil && len(t.Luns) == 0 && !t.Enabled {
			c.delete(c.targets, []byte(name)) // deleteTarget would also delete a directory of the tree
			resourceTable{c.txn}.forget(ResourceOf(t))
		}
	}
	return nil
}

func (c *accessChange) restoreEntry(id uint64, e *mirrorpb.Entry) error {
	restricted := slices.ContainsFunc(c.exports[id], func(e *fsmpb.Export) bool { return e.Snapshot == "" })
	for _, export := range replicableExports(e) {
		if err := c.addExport(e.Path, export); err != nil {
			c.warn("%s lacks its NBD export %s: %v", e.Path, shorten(export.Name), err)
		} else if restricted = restricted || export.Snapshot == ""; export.Address != "" {
			c.omit(&mirrorpb.Export{Name: export.Name, Address: shorten(export.Address)})
		}
	}
	if !isDisk(e) {
		for _, export := range e.SnapshotExports {
			c.omit(&mirrorpb.Export{Name: export.Name, Snapshot: shorten(strings.TrimPrefix(e.Path, "/") + "@" + export.Snapshot)})
		}
	}
	if e.Lun != nil {
		if err := c.atomically(func() error { return c.addLun(id, e) }); err != nil {
			c.warn("%s is not LUN %d of target %s as at the primary site: %v", e.Path, e.Lun.Number, shorten(e.Lun.Target), err)
		}
		c.maskLun(id, e)
	}
	// An older site guards the disk of a masked LUN, and reports that guard after a failover.
	restricted = restricted || len(e.Exports) == 0 && slices.Contains(c.maskedDisks, e.Path)
	if isRestrictedEntry(e) && !restricted && c.node(id).Target == "" {
		return c.guard(e.Path)
	}
	return nil
}

func (c *accessChange) addExport(file string, offered *mirrorpb.Export) error {
	have := c.export(offered.Name)
	_, shadowed, _ := c.find("/" + offered.Name)
	switch {
	case have.GetPath() == file:
		return nil
	case have != nil, shadowed != nil && !c.owns(shadowed), strings.HasPrefix(offered.Name, guardPrefix):
		return errors.New("its name is in use at this site")
	}
	e := convert[fsmpb.Export](offered)
	e.Path, e.Created, e.Address = file, c.now, c.addresses[e.Name]
	_, err := c.setExport(&fsmpb.SetExport{Export: e})
	return err
}

func (c *accessChange) addLun(id uint64, e *mirrorpb.Entry) error {
	n, wanted := c.node(id), e.Lun
	if n.Target != "" && n.Target != wanted.Target {
		return fmt.Errorf("it is a LUN of target %s", n.Target)
	}
	t, err := c.provideTarget(targetIn(c.next, wanted.Target))
	if err != nil || n.Target != "" {
		return err
	}
	if !slices.Contains(c.changeable, t.Name) {
		return errors.New("the target exists at this site, and does not belong to the mirror")
	}
	descriptor, _, _ := strings.Cut(wanted.Disk, "@")
	if _, disk, _ := c.find(descriptor); wanted.Disk != "" && !c.owns(disk) {
		return fmt.Errorf("its ploop disk %s is not a part of the mirror", shorten(descriptor))
	}
	l := &fsmpb.Lun{Number: wanted.Number, File: id, BlockSize: wanted.BlockSize, ReadOnly: wanted.ReadOnly,
		Kept: wanted.Kept || e.Path != volumePath(t.Name, wanted.Number)}
	if err := cmp.Or(c.checkKept(t, e.Path, n, ""), checkLun(t, l, n.Size), c.checkDisk(t, &fsmpb.AddLun{Disk: wanted.Disk})); err != nil {
		return err
	}
	n.Disk = wanted.Disk
	c.assignVolume(id, n, t.Name)
	c.insertLun(t, l)
	return nil
}

// maskLun hides a volume's LUN while it is masked at the primary site and has no groups here.
func (c *accessChange) maskLun(id uint64, e *mirrorpb.Entry) {
	n := c.node(id)
	l := c.lunOn(id, n)
	set := func(mask *fsmpb.LunMask) {
		t := c.target(n.Target)
		l = lunOf(t, l.Number)
		l.Mask = mask
		c.putTarget(t)
	}
	switch {
	case l == nil || len(l.Mask.GetGroups()) > 0:
		return
	case l.Mask == nil && e.Lun.Masked:
		set(&fsmpb.LunMask{})
	case !e.Lun.Masked && c.previous[id].GetLun().GetMasked():
		set(nil)
	}
	if l.Mask != nil {
		c.warn("LUN %d of target %s has no host groups at this site; grant access with iscsi lun-set", l.Number, n.Target)
	}
}

// provideTarget returns a target with the restrictions of an offered one. An existing target keeps
// its addresses, which may be those for this site.
func (c *accessChange) provideTarget(offered *mirrorpb.Target) (*fsmpb.Target, error) {
	if offered == nil {
		return nil, errors.New("the offer does not describe the target")
	}
	t, wanted := c.target(offered.Name), convert[fsmpb.Target](offered)
	switch {
	case t != nil && slices.Equal(t.Initiators, wanted.Initiators) && t.Account == wanted.Account && t.Mutual == wanted.Mutual:
		return t, nil
	case t != nil && !slices.Contains(c.changeable, t.Name):
		return nil, errors.New("the target exists at this site with other initiators or accounts")
	}
	if err := cmp.Or(c.provideAccount(wanted.Account), c.provideAccount(wanted.Mutual)); err != nil {
		return nil, err
	}
	if t != nil {
		t.Initiators, t.Account, t.Mutual = wanted.Initiators, wanted.Account, wanted.Mutual
		return c.setTarget(&fsmpb.SetTarget{Revision: t.Revision, Target: t})
	}
	wanted, err := c.checkedTarget(wanted)
	if err != nil {
		return nil, err
	}
	for _, other := range c.peers(wanted) {
		if !slices.Contains(c.changeable, other.Name) {
			return nil, errors.New("another target has its address at this site")
		}
		wanted.Host = other.Host
	}
	c.changeable = append(c.changeable, wanted.Name)
	return c.createTarget(&fsmpb.CreateTarget{Target: wanted})
}

func (c *accessChange) provideAccount(user string) error {
	if user == "" || (accountTable{c.txn}).get(user) != nil {
		return nil
	}
	_, err := accountTable{c.txn}.set(&fsmpb.SetAccount{User: user, Sealed: c.secrets[user], Create: true, Changed: c.now})
	return err
}

// MissingAccounts returns the CHAP accounts that the incoming point of a mirror needs.
func (v *View) MissingAccounts(m *mirrorpb.Mirror) (users []string) {
	for _, t := range v.tree(m, m.GetIncoming().GetPoint().GetId()).GetTargets() {
		for _, user := range []string{t.Account, t.Mutual} {
			if user != "" && len(user) <= maxUser && len(users) < maxAccounts && (accountTable{v.txn}).get(user) == nil {
				users = append(users, user)
			}
		}
	}
	return users
}
