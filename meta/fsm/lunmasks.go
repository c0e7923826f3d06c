package fsm

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

// maxMaskGroups is how many host groups one LUN can name.
const maxMaskGroups = 64

// IsMasked reports whether a file is a state of a LUN that is limited to host groups, even one in
// the trash.
func IsMasked(v *View, file uint64) bool {
	id := v.volumeOf(file)
	n := v.node(id)
	return n != nil && (v.lunOn(id, n).GetMask() != nil || n.Trash.GetLun().GetMask() != nil)
}

// MaskedDisks returns the descriptors of the ploop disks that LUNs with host groups show. Like a
// clone, a LUN that shows only a snapshot does not restrict its origin, which may have other users.
func MaskedDisks(v *View) (disks []string) {
	for _, t := range v.targetList() {
		for _, l := range t.Luns {
			if l.Mask == nil {
				continue
			}
			if disk := v.node(l.File).GetDisk(); strings.HasSuffix(disk, "/"+descriptorName) {
				disks = append(disks, disk)
			}
		}
	}
	return disks
}

// isHidden reports whether no initiator sees a LUN.
func isHidden(l *fsmpb.Lun) bool {
	return l.GetOffline() || l.GetMask() != nil && len(l.Mask.Groups) == 0
}

// checkedMask returns a mask in its stored form, with the IDs of its groups.
func (groups hostGroupTable) checkedMask(in *fsmpb.LunMask) (*fsmpb.LunMask, error) {
	mask := proto.CloneOf(in)
	all := mask.GetGroups()
	if len(all) > maxMaskGroups {
		return nil, fmt.Errorf("%d host groups exceed the maximum of %d: %w", len(all), maxMaskGroups, ErrInvalid)
	}
	for i, access := range all {
		g, err := groups.at(access.Name, 0)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(all[:i], func(other *fsmpb.GroupAccess) bool { return other.Id == g.Id }) {
			return nil, fmt.Errorf("host group %s is listed twice: %w", g.Name, ErrInvalid)
		}
		access.Id = g.Id
	}
	return mask, nil
}

// setLun changes which initiators see a LUN.
func (groups hostGroupTable) setLun(c *fsmpb.SetLun) (*fsmpb.Target, error) {
	t, l, err := groups.tx.lunAt(c.Name, c.Revision, c.Lun.GetNumber())
	if err != nil {
		return nil, err
	}
	l.Offline, l.OfflineUntil = c.Lun.GetOffline(), c.Lun.GetOfflineUntil()
	if l.Mask, err = groups.checkedMask(c.Lun.GetMask()); err == nil {
		l.Unblocked, err = initiatorNames(c.Lun.GetUnblocked())
	}
	if err != nil {
		return nil, fmt.Errorf("target %s: LUN %d: %w", t.Name, l.Number, err)
	}
	return groups.tx.putTarget(t), nil
}

func (groups hostGroupTable) isDeleted(access *fsmpb.GroupAccess) bool {
	return groups.get(access.Name).GetId() != access.Id
}

// restored prepares a LUN of the trash for its return. The names of its groups, and its number, may
// have been reused meanwhile.
func (groups hostGroupTable) restored(l *fsmpb.Lun) *fsmpb.Lun {
	if l.Unblocked = nil; l.Mask != nil {
		l.Mask.Groups = slices.DeleteFunc(l.Mask.Groups, groups.isDeleted)
	}
	return l
}
