package fsm

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/nqn"
	"pstorage/meta/fsm/fsmpb"
)

// Limits of targets.
const (
	MaxTargets    = 1024
	maxPortals    = 16
	maxGroup      = 1<<16 - 1
	maxInitiators = 256
	maxComment    = 1024
)

// States of a target port group (SPC-4, 5.16.2.4): two active ones, standby, unavailable; and
// transitioning.
const (
	nonOptimizedState  = 1
	maxGroupState      = 3
	transitioningState = 15
)

// target returns a target, nil if there is none.
func (tx *txn) target(name string) *fsmpb.Target {
	t := &fsmpb.Target{}
	if !tx.getMessage(tx.targets, []byte(name), t) {
		return nil
	}
	return t
}

// targetAt returns the target if it still has the revision.
func (tx *txn) targetAt(name string, revision uint64) (*fsmpb.Target, error) {
	t := tx.target(name)
	switch {
	case t == nil:
		return nil, fmt.Errorf("target %s: %w", shorten(name), ErrUnknownTarget)
	case t.Revision != revision:
		return nil, fmt.Errorf("target %s: revision %d, now %d: %w", name, revision, t.Revision, ErrRevision)
	}
	return t, nil
}

// putTarget stores a target under a new revision. Revisions are never reused, not even those of
// deleted targets.
func (tx *txn) putTarget(t *fsmpb.Target) *fsmpb.Target {
	t.Revision, t.HostGroups = tx.count(lastTargetKey), hostGroupTable{tx}.usedBy(t)
	tx.putMessage(tx.targets, []byte(t.Name), t)
	return t
}

func (tx *txn) targetList() (out []*fsmpb.Target) {
	for _, key := range keysWith(tx.targets, nil) {
		if t := tx.target(string(key)); t != nil {
			out = append(out, t)
		}
	}
	return out
}

func (tx *txn) createTarget(c *fsmpb.CreateTarget) (*fsmpb.Target, error) {
	t, err := tx.checkedTarget(c.Target)
	if err != nil {
		return nil, err
	}
	if tx.target(t.Name) != nil {
		return nil, fmt.Errorf("target %s: %w", t.Name, ErrExists)
	}
	if n := len(keysWith(tx.targets, nil)); n >= MaxTargets {
		return nil, fmt.Errorf("the maximum of %d targets has been reached: %w", MaxTargets, ErrInvalid)
	}
	if err := tx.checkTargetName(t.Name); err != nil {
		return nil, err
	}
	if err := tx.join(t); err != nil {
		return nil, err
	}
	t.Luns, t.Enabled = nil, false
	return tx.putTarget(t), nil
}

func (tx *txn) setTarget(c *fsmpb.SetTarget) (*fsmpb.Target, error) {
	t, err := tx.checkedTarget(c.Target)
	if err != nil {
		return nil, err
	}
	have, err := tx.targetAt(t.Name, c.Revision)
	if err != nil {
		return nil, err
	}
	t.Luns, t.Shared = have.Luns, have.Shared
	switch {
	case !sameAddresses(t, have):
		err = tx.join(t)
	case t.Host != have.Host:
		err = tx.registerPeers(t)
	}
	if err != nil {
		return nil, err
	}
	tx.putTarget(t)
	if ResourceOf(t) != ResourceOf(have) {
		resourceTable{tx}.forget(ResourceOf(have))
	} else if t.Host != have.Host {
		resourceTable{tx}.registeredElsewhere(ResourceOf(t))
	}
	return t, nil
}

// checkedTarget returns a target in its stored form, except its LUNs and its revision.
func (tx *txn) checkedTarget(in *fsmpb.Target) (t *fsmpb.Target, err error) {
	if t = proto.CloneOf(in); t == nil {
		t = &fsmpb.Target{}
	}
	if nqn.Is(t.Name) && tx.level() < NVMeLevel { // older members take it for a short name
		t.Name = TargetPrefix + t.Name
	}
	if t.Name, err = TargetName(t.Name); err != nil {
		return nil, err
	}
	CompletePortals(t)
	protocols := func(t *fsmpb.Target) error { return checkProtocols(t, tx.targetList()) }
	for _, check := range []func(*fsmpb.Target) error{tx.checkPortals, checkSubsystem, checkPortalHosts,
		protocols, checkInitiators, checkGroups, tx.checkAccounts, checkPlace} {
		if err := check(t); err != nil {
			return nil, fmt.Errorf("target %s: %w", t.Name, err)
		}
	}
	return t, nil
}

// checkPortals makes sure that a target has an address, and that only the targets that move with it
// use the same one, even with another port.
func (tx *txn) checkPortals(t *fsmpb.Target) (err error) {
	if len(t.Portals) == 0 || len(t.Portals) > maxPortals {
		return fmt.Errorf("%d portals: a target must have 1 to %d: %w", len(t.Portals), maxPortals, ErrInvalid)
	}
	own := map[netip.Addr][]string{} // with the portals there
	for _, p := range t.Portals {
		var ip netip.Addr
		if p.Address, ip, err = portalAddress(p.Address); err != nil {
			return err
		}
		if p.Group = max(p.Group, 1); p.Group > maxGroup {
			return fmt.Errorf("portal %s: group %d: must be between 1 and %d: %w", p.Address, p.Group, maxGroup, ErrInvalid)
		}
		if there := own[ip]; len(there) > 0 && (p.Address == ip.String() || slices.Contains(there, ip.String()) || slices.Contains(there, p.Address)) {
			return fmt.Errorf("portal %s is listed twice: %w", p.Address, ErrInvalid)
		}
		own[ip] = append(own[ip], p.Address)
	}
	if err := tx.checkSharing(t); err != nil {
		return err
	}
	for ip := range own {
		if owner := (resourceTable{tx}).otherAddressOwner(ip, TargetResource+t.Name); owner != "" {
			return fmt.Errorf("address %s belongs to %s: %w", ip, owner, ErrExists)
		}
	}
	return nil
}

func checkInitiators(t *fsmpb.Target) (err error) {
	t.Initiators, err = initiatorNames(t.Initiators)
	return err
}

// initiatorNames returns a list of initiators in its stored form.
func initiatorNames(given []string) (names []string, err error) {
	if len(given) > maxInitiators {
		return nil, fmt.Errorf("%d initiators exceed the maximum of %d: %w", len(given), maxInitiators, ErrInvalid)
	}
	for _, name := range given {
		if name, err = initiatorName(name); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// checkGroups makes sure that each group is named once, and has a portal.
func checkGroups(t *fsmpb.Target) error {
	slices.SortFunc(t.Groups, func(a, b *fsmpb.PortGroup) int { return cmp.Compare(a.GetId(), b.GetId()) })
	for i, g := range t.Groups {
		switch {
		case !slices.ContainsFunc(t.Portals, func(p *fsmpb.Portal) bool { return p.Group == g.Id }):
			return fmt.Errorf("group %d has no portal: %w", g.Id, ErrInvalid)
		case i > 0 && t.Groups[i-1].Id == g.Id:
			return fmt.Errorf("group %d is listed twice: %w", g.Id, ErrInvalid)
		case g.State > maxGroupState && g.State != transitioningState:
			return fmt.Errorf("group %d: state %d: %w", g.Id, g.State, ErrInvalid)
		}
	}
	return nil
}

func (tx *txn) checkAccounts(t *fsmpb.Target) error {
	if t.Mutual != "" && (t.Account == "" || t.Account == t.Mutual) {
		return fmt.Errorf("mutual CHAP (%s) requires initiator CHAP with a different account: %w", shorten(t.Mutual), ErrInvalid)
	}
	for _, user := range []string{t.Account, t.Mutual} {
		if user != "" && (accountTable{tx}).get(user) == nil {
			return fmt.Errorf("account %s: %w", shorten(user), ErrUnknownAccount)
		}
	}
	return nil
}

func checkPlace(t *fsmpb.Target) error {
	switch {
	case t.Enabled && t.Host == "":
		return fmt.Errorf("the target is not registered on a host and cannot be started: %w", ErrInvalid)
	case len(t.Host) > MaxHost || !utf8.ValidString(t.Host):
		return fmt.Errorf("node %q: %w", shorten(t.Host), ErrInvalid)
	case len(t.Comment) > maxComment || !utf8.ValidString(t.Comment):
		return fmt.Errorf("the comment has %d bytes, and the maximum is %d: %w", len(t.Comment), maxComment, ErrInvalid)
	}
	return nil
}

// deleteTarget deletes a stopped target with the volumes of the LUNs that are not kept (R12).
func (tx *txn) deleteTarget(c *fsmpb.DeleteTarget) error {
	t, err := tx.targetAt(c.Name, c.Revision)
	if err != nil {
		return err
	}
	if t.Enabled {
		return fmt.Errorf("target %s is running: %w", t.Name, ErrInUse)
	}
	var going []uint64
	for _, l := range t.Luns {
		if !l.Kept {
			going = append(going, l.File)
		}
	}
	nodes := make([]*fsmpb.Node, len(t.Luns))
	for i, l := range t.Luns {
		var seen *fsmpb.VolumeEpoch
		if at := slices.IndexFunc(c.Volumes, func(v *fsmpb.VolumeEpoch) bool { return v.GetFile() == l.File }); at >= 0 {
			seen = c.Volumes[at]
		}
		if nodes[i], err = tx.lunVolume(t, l, seen, going...); err != nil {
			return err
		}
	}
	for i, l := range t.Luns {
		tx.dropVolume(l, nodes[i])
	}
	noteDeletedTarget(tx, t)
	tx.forgetFolder(targetFolder(t.Name))
	tx.delete(tx.targets, []byte(t.Name))
	resourceTable{tx}.forget(ResourceOf(t))
	return nil
}

// forgetFolder deletes a directory if it is empty.
func (tx *txn) forgetFolder(path string) {
	if id, n, err := tx.find(path); err == nil && n.Directory && len(keysWith(tx.names, nodeKey(id))) == 0 {
		tx.forgetNode(id, n)
	}
}
