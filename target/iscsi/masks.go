package iscsi

import (
	"reflect"
	"slices"
	"strconv"

	"pstorage/target/scsi"
)

// HostGroup is a named set of initiators.
type HostGroup struct {
	Name       string
	Initiators []string // in lower case
	// Account is the one that a member must authenticate with to count as a member; nil: none. For
	// members it replaces the target's accounts.
	Account *Account
}

// Access says what a host group may do with a LUN.
type Access struct {
	Group    string
	ReadOnly bool
}

// LUNSettings has the properties of a LUN that can change without disturbing its sessions.
type LUNSettings struct {
	// Masked limits the LUN to the members of Groups. The widest of an initiator's rights counts.
	Masked bool
	Groups []Access
	// Unblocked are the initiators that have removed an earlier disk with this number (claims.go).
	Unblocked []string
	// Size is that of the volume, for standby paths.
	Size int64
}

// principal is an initiator, as it has authenticated itself.
type principal struct {
	name    string
	user    string // its CHAP account; empty: none
	id      uint64 // of that account
	byGroup bool   // that account is not one of the target's own
}

func (who principal) has(a Account) bool { return a.User == who.user && a.ID == who.id }

func (t *TargetInfo) principal(name, user string) principal {
	all := t.accountsOf(name)
	i := slices.IndexFunc(all, func(a Account) bool { return a.User == user })
	who := principal{name: name, user: user, byGroup: user != ""}
	if i >= 0 {
		who.id, who.byGroup = all[i].ID, i >= len(t.Accounts)
	}
	return who
}

// accountsOf returns the accounts that an initiator may authenticate with, the target's first.
func (t *TargetInfo) accountsOf(initiator string) []Account {
	all := slices.Clip(t.Accounts)
	for _, g := range t.HostGroups {
		if g.Account != nil && slices.Contains(g.Initiators, initiator) {
			all = append(all, *g.Account)
		}
	}
	return all
}

// account returns the secret of a user, if the initiator may authenticate as that.
func (t *TargetInfo) account(initiator, user string) (Secret, bool) {
	for _, a := range t.accountsOf(initiator) {
		if a.User == user {
			return a.Secret, true
		}
	}
	return Secret{}, false
}

// requiresCHAP reports whether an initiator must authenticate. A group's account does not lock its
// members out of the LUNs that they can use without it.
func (t *TargetInfo) requiresCHAP(initiator string) bool {
	return len(t.Accounts) > 0 || len(t.accountsOf(initiator)) > 0 && len(t.lunsFor(principal{name: initiator})) == 0
}

// keeps reports whether an initiator that has logged in may stay.
func (t *TargetInfo) keeps(who principal) bool {
	return t.allows(who.name) && (!who.byGroup || len(t.Accounts) == 0 || slices.ContainsFunc(t.accountsOf(who.name), who.has))
}

// lunsFor returns the LUNs that an initiator sees, each with its rights there.
func (t *TargetInfo) lunsFor(who principal) (luns []LUN) {
	groups := t.groupsOf(who)
	for _, l := range t.LUNs {
		if l, sees := t.withRights(l, groups); sees {
			luns = append(luns, l)
		}
	}
	return luns
}

// lunFor is lunsFor for one number.
func (t *TargetInfo) lunFor(who principal, number int) (_ LUN, sees bool) {
	if i := slices.IndexFunc(t.LUNs, func(l LUN) bool { return l.Number == number }); i >= 0 {
		return t.withRights(t.LUNs[i], t.groupsOf(who))
	}
	return LUN{}, false
}

func (t *TargetInfo) groupsOf(who principal) (names []string) {
	for _, g := range t.HostGroups {
		if slices.Contains(g.Initiators, who.name) && (g.Account == nil || who.has(*g.Account)) {
			names = append(names, g.Name)
		}
	}
	return names
}

func (t *TargetInfo) withRights(l LUN, groups []string) (_ LUN, sees bool) {
	settings := t.Settings[l.Number]
	sees, l.observer, l.standby = !settings.Masked, settings.Masked, t.Standby
	for _, a := range settings.Groups {
		if slices.Contains(groups, a.Group) {
			sees, l.observer = true, l.observer && a.ReadOnly
		}
	}
	return l, sees
}

// unauthenticated returns a group whose LUNs an initiator misses for lack of its account, or nil.
func (t *TargetInfo) unauthenticated(who principal) *HostGroup {
	for i, g := range t.HostGroups {
		if g.Account != nil && !who.has(*g.Account) && slices.Contains(g.Initiators, who.name) {
			return &t.HostGroups[i]
		}
	}
	return nil
}

// presentsLike reports whether two descriptions give every initiator the same LUNs.
func (t *TargetInfo) presentsLike(o *TargetInfo) bool {
	return t.Standby == o.Standby && slices.Equal(t.LUNs, o.LUNs) && reflect.DeepEqual(t.Settings, o.Settings) && reflect.DeepEqual(t.HostGroups, o.HostGroups)
}

// portOf describes an initiator's path to a logical unit.
func portOf(who principal, port, target string, tag uint16, l LUN) scsi.Port {
	return scsi.Port{Initiator: port, Target: target, Tag: tag, LUN: lunID(l.Number), ReadOnly: l.ReadOnly || l.observer, Observer: l.observer,
		Account: strconv.FormatUint(who.id, 10) + " " + who.user, Private: who.byGroup}
}
