package backupops

import (
	"context"
	"slices"
	"strings"

	"pstorage/admin/views"
)

// restoreGroups provides the host groups of a LUN, and returns the LUN's groups for AddLUN. It
// leaves out a name that belongs to a group with wider access in this cluster.
func (rec *Recovery) restoreGroups(ctx context.Context, t *TargetRecord, l LUNRecord) (*[]string, error) {
	if l.Groups == nil {
		return nil, nil
	}
	kept := []string{}
	for _, access := range *l.Groups {
		name, _, _ := strings.Cut(access, ":")
		i := slices.IndexFunc(t.HostGroups, func(g HostGroupRecord) bool { return g.Name == name })
		if i < 0 {
			return nil, errorf(ErrDamaged, "the backup does not describe host group %s", views.Printable(name))
		}
		switch fits, err := rec.restoreGroup(ctx, t.HostGroups[i]); {
		case err != nil:
			return nil, err
		case fits:
			kept = append(kept, access)
		default:
			rec.to.Warnf("host group %s has other members or another account than the original, so it has no access to %s; grant that with iscsi lun-set",
				views.Printable(name), views.Printable(l.Path))
		}
	}
	return &kept, nil
}

// restoreGroup creates a host group unless it exists, and reports whether it admits no initiator
// that the original did not.
func (rec *Recovery) restoreGroup(ctx context.Context, g HostGroupRecord) (bool, error) {
	switch existing, err := rec.to.FindHostGroup(ctx, g.Name); {
	case err != nil:
		return false, err
	case existing != nil:
		return existing.Account == g.Account && isSubset(existing.Initiators, g.Initiators), nil
	}
	if err := rec.restoreAccount(ctx, g.Account); err != nil {
		return false, err
	}
	return true, rec.to.AddHostGroup(ctx, g)
}
