package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/claim"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

// SetLUNOptions are changes of the access to a LUN. An empty field changes nothing.
type SetLUNOptions struct {
	// Groups replaces the host groups that see the LUN. Each is NAME, NAME:rw or NAME:ro. "all" alone
	// opens the LUN to all initiators of its target, and "none" alone to none.
	Groups []string
	// Offline hides the LUN from all initiators, so that it can be rolled back. It keeps its groups.
	Offline *bool
	// Temporary makes Offline begin or end a state that the cluster ends by itself after a minute. A
	// LUN that was taken offline without it stays offline.
	Temporary bool
	// Unblock names initiators that have removed the device of an earlier disk with the LUN's number.
	// They find the LUN with their next rescan.
	Unblock []string
	// Wait and Revision are as in SetTargetOptions.
	Wait     time.Duration
	Revision uint64
}

// lunMask parses SetLUNOptions.Groups. The result is nil if all initiators see the LUN.
func lunMask(groups []string) (*targetpb.LunMask, error) {
	if len(groups) == 0 || len(groups) == 1 && strings.EqualFold(groups[0], "all") {
		return nil, nil
	}
	mask := &targetpb.LunMask{}
	for _, text := range groups {
		name, access, has := strings.Cut(text, ":")
		switch {
		case len(groups) == 1 && strings.EqualFold(text, "none"):
		case name == "", has && access != "ro" && access != "rw", strings.EqualFold(name, "all"), strings.EqualFold(name, "none"):
			return nil, Errorf(Invalid, "invalid host group %q: use NAME or NAME:ro for each group, or else only all or none", text)
		default:
			mask.Groups = append(mask.Groups, &targetpb.GroupAccess{Name: name, ReadOnly: access == "ro"})
		}
	}
	return mask, nil
}

// SetLUN changes the access to a LUN, and returns when the initiators that have lost it can no
// longer write. If the target's host does not confirm that in time, the change stays stored and the
// error is Unavailable.
func (c *Client) SetLUN(ctx context.Context, target string, number uint32, o SetLUNOptions) (views.Target, error) {
	return c.onTarget(target, func(iqn string, _ Host) (_ *targetpb.Target, err error) {
		if len(o.Groups)+len(o.Unblock) == 0 && o.Offline == nil {
			return nil, Errorf(Invalid, "nothing to change: specify host groups, or take the LUN offline or online")
		}
		r := &targetpb.SetLunRequest{Name: iqn, Number: number, Offline: o.Offline, Temporary: o.Temporary, Revision: o.Revision}
		if r.Unblock, err = parseNamedInitiators(o.Unblock); err != nil {
			return nil, err
		}
		if r.Mask, err = lunMask(o.Groups); err != nil {
			return nil, err
		}
		r.Unmask = r.Mask == nil && len(o.Groups) > 0
		t, err := callTargets(ctx, c, fmt.Sprintf("LUN %d of %s", number, iqn), targetpb.TargetsClient.SetLun, r)
		if err == nil {
			t, err = c.awaitEnforced(ctx, t, cmp.Or(o.Wait, DefaultTargetWait), fmt.Sprintf("the access to LUN %d was saved", number),
				"initiators may still have their earlier access")
		}
		for _, name := range r.Unblock {
			var cleared bool
			if err == nil {
				cleared, err = clearLUNClaims(ctx, c, iqn, number, name)
			}
			if err == nil && !cleared && !slices.ContainsFunc(t.GetSessions(), func(s *targetpb.Session) bool { return strings.EqualFold(s.GetInitiator(), name) }) {
				c.notify(Warning, "initiator %s is not logged in to target %s; check its name", name, iqn)
			}
		}
		for _, l := range t.GetLuns() {
			if l.GetNumber() == number && !l.GetOffline() {
				warnOfBlocked(c, t, l)
			}
		}
		return t, err
	})
}

// clearLUNClaims clears the stale claims of an initiator to a LUN, and reports whether it had any.
func clearLUNClaims(ctx context.Context, c *Client, target string, number uint32, initiator string) (bool, error) {
	stale, err := findClaims(ctx, c, lunClaims(target, &targetpb.Lun{Number: number}), true)
	if err != nil {
		return false, err
	}
	stale = slices.DeleteFunc(stale, func(one *metapb.Claim) bool { return !strings.EqualFold(initiator, claim.Initiator(one.Client)) })
	return len(stale) > 0, clearClaims(ctx, c, stale)
}

// warnOfBlocked names the initiators that know another disk by a LUN's number, and so will not see
// it.
func warnOfBlocked(c *Client, t *targetpb.Target, l *targetpb.Lun) {
	var names []string
	for _, s := range t.GetSessions() {
		file, knows := s.GetFormerFiles()[l.GetNumber()]
		if name := s.GetInitiator(); knows && file != l.GetFile() && isInMask(t, l, name) &&
			!slices.Contains(l.GetUnblocked(), name) && !slices.Contains(names, name) {
			names = append(names, name)
			c.notify(Warning, "initiator %s knows another disk as LUN %d, and will not see this one; log it out and in again, "+
				"or remove the old device there and run iscsi lun-unblock", name, l.GetNumber())
		}
	}
}

// isInMask reports whether the host groups of a LUN admit an initiator's name.
func isInMask(t *targetpb.Target, l *targetpb.Lun, initiator string) bool {
	return l.GetMask() == nil || slices.ContainsFunc(t.GetHostGroups(), func(g *targetpb.HostGroup) bool {
		return slices.Contains(g.GetInitiators(), initiator) &&
			slices.ContainsFunc(l.Mask.GetGroups(), func(a *targetpb.GroupAccess) bool { return a.GetName() == g.GetName() })
	})
}

// checkDiskUnmasked refuses a ploop disk or its snapshot if a LUN with host groups shows the disk.
func checkDiskUnmasked(ctx context.Context, c *Client, name string) error {
	disk, _, _ := strings.Cut(name, "@")
	reply, err := callMeta(ctx, c, metapb.MetaClient.ListExports, &metapb.ListExportsRequest{MaskedDisks: true})
	if slices.Contains(reply.GetMaskedDisks(), disk) {
		return Errorf(Refused, "%s belongs to a LUN that is limited to host groups; specify --group NAME or --group all", disk)
	}
	return c.explainNamed("disk "+disk, err)
}
