package fsm

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

// hostGroupPrefix begins the keys of host groups in the bucket "cluster". Part of the format.
const hostGroupPrefix = "host-group/"

const maxHostGroups = 1024

var hostGroupName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// hostGroupTable has the named groups of iSCSI initiators. A target has copies of those that its
// LUNs name, so that its revision covers all of its access rules.
type hostGroupTable struct{ tx *txn }

// HostGroups reads the host groups of a view.
type HostGroups struct{ table hostGroupTable }

// HostGroups returns the reader of the host groups.
func (v *View) HostGroups() HostGroups { return HostGroups{hostGroupTable{v.txn}} }

// List returns all groups, by name.
func (g HostGroups) List() []*fsmpb.HostGroup { return g.table.list() }

// Get returns the group with a name.
func (g HostGroups) Get(name string) (*fsmpb.HostGroup, error) { return g.table.at(name, 0) }

// AccountsOf returns the CHAP accounts of a target and of its host groups.
func AccountsOf(t *fsmpb.Target) []string {
	users := []string{t.Account, t.Mutual}
	for _, g := range t.HostGroups {
		users = append(users, g.Account)
	}
	return slices.DeleteFunc(users, func(user string) bool { return user == "" })
}

// UsesHostGroup reports whether a LUN of a target names a host group.
func UsesHostGroup(t *fsmpb.Target, name string) bool {
	return slices.ContainsFunc(t.HostGroups, func(g *fsmpb.HostGroup) bool { return g.Name == name })
}

func (groups hostGroupTable) get(name string) *fsmpb.HostGroup {
	g := &fsmpb.HostGroup{}
	if !groups.tx.getMessage(groups.tx.cluster, []byte(hostGroupPrefix+name), g) {
		return nil
	}
	return g
}

// at returns a group if it has the revision; 0 stands for any.
func (groups hostGroupTable) at(name string, revision uint64) (*fsmpb.HostGroup, error) {
	g := groups.get(name)
	switch {
	case g == nil:
		return nil, fmt.Errorf("host group %s: %w", shorten(name), ErrUnknownHostGroup)
	case revision != 0 && g.Revision != revision:
		return nil, fmt.Errorf("host group %s: revision %d, now %d: %w", name, revision, g.Revision, ErrRevision)
	}
	return g, nil
}

func (groups hostGroupTable) list() (all []*fsmpb.HostGroup) {
	for _, key := range keysWith(groups.tx.cluster, []byte(hostGroupPrefix)) {
		if g := groups.get(string(key[len(hostGroupPrefix):])); g != nil {
			all = append(all, g)
		}
	}
	return all
}

// usedBy returns the groups that a target's LUNs name, by name.
func (groups hostGroupTable) usedBy(t *fsmpb.Target) (all []*fsmpb.HostGroup) {
	var names []string
	for _, l := range t.Luns {
		for _, access := range l.Mask.GetGroups() {
			names = append(names, access.Name)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if g := groups.get(name); g != nil {
			all = append(all, g)
		}
	}
	return all
}

// checked returns a group in its stored form.
func (groups hostGroupTable) checked(in *fsmpb.HostGroup) (g *fsmpb.HostGroup, err error) {
	if name := in.GetName(); !hostGroupName.MatchString(name) || strings.EqualFold(name, "all") || strings.EqualFold(name, "none") {
		return nil, fmt.Errorf("host group %q: a name has up to 63 letters, digits, dots, hyphens and underscores, "+
			"begins with a letter or digit, and is neither all nor none: %w", shorten(name), ErrInvalid)
	}
	g = proto.CloneOf(in)
	if g.Initiators, err = initiatorNames(g.Initiators); err != nil {
		return nil, fmt.Errorf("host group %s: %w", g.Name, err)
	}
	if g.Account != "" && accountTable(groups).get(g.Account) == nil {
		return nil, fmt.Errorf("account %s: %w", shorten(g.Account), ErrUnknownAccount)
	}
	return g, nil
}

// set creates or changes a group, and gives the targets that use it a new revision.
func (groups hostGroupTable) set(c *fsmpb.SetHostGroup) (*fsmpb.HostGroup, error) {
	g, err := groups.checked(c.Group)
	var have *fsmpb.HostGroup
	switch {
	case err != nil:
	case g.Revision != 0:
		have, err = groups.at(g.Name, g.Revision)
	case groups.get(g.Name) != nil:
		err = fmt.Errorf("host group %s: %w", g.Name, ErrExists)
	case len(keysWith(groups.tx.cluster, []byte(hostGroupPrefix))) >= maxHostGroups:
		err = fmt.Errorf("the maximum of %d host groups has been reached: %w", maxHostGroups, ErrInvalid)
	}
	if err != nil {
		return nil, err
	}
	g.Revision = groups.tx.count(lastTargetKey)
	g.Id = cmp.Or(have.GetId(), g.Revision)
	groups.tx.putMessage(groups.tx.cluster, []byte(hostGroupPrefix+g.Name), g)
	for _, t := range groups.tx.targetList() {
		if UsesHostGroup(t, g.Name) {
			groups.tx.putTarget(t)
		}
	}
	return g, nil
}

// delete deletes a group that no LUN names.
func (groups hostGroupTable) delete(c *fsmpb.DeleteHostGroup) error {
	if _, err := groups.at(c.Name, c.Revision); err != nil {
		return err
	}
	for _, t := range groups.tx.targetList() {
		if UsesHostGroup(t, c.Name) {
			return fmt.Errorf("host group %s is %w by LUNs of target %s; change their groups first (iscsi lun-set)", c.Name, ErrInUse, t.Name)
		}
	}
	groups.tx.delete(groups.tx.cluster, []byte(hostGroupPrefix+c.Name))
	return nil
}

// check verifies the groups, their copies in targets, and the masks of LUNs.
func (groups hostGroupTable) check() error {
	for _, g := range groups.list() {
		if now, err := groups.checked(g); err != nil || !proto.Equal(g, now) {
			return fmt.Errorf("invalid record of host group %s: %w", g.Name, ErrCorrupt)
		}
	}
	dangles := func(l *fsmpb.Lun) bool { return slices.ContainsFunc(l.Mask.GetGroups(), groups.isDeleted) }
	for _, t := range groups.tx.targetList() {
		current := slices.EqualFunc(t.HostGroups, groups.usedBy(t), func(a, b *fsmpb.HostGroup) bool { return proto.Equal(a, b) })
		if !current || slices.ContainsFunc(t.Luns, dangles) {
			return fmt.Errorf("target %s has outdated host groups: %w", t.Name, ErrCorrupt)
		}
	}
	return nil
}
