package san

import (
	"reflect"
	"slices"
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
	// Unblocked are the initiators that have removed an earlier disk with this number.
	Unblocked []string
	// Size is that of the volume, for standby paths.
	Size int64
	// IsDisk says that the LUN shows a ploop disk, which may have been resized since Size was read.
	IsDisk bool
}

// Principal is an initiator, as it has authenticated itself.
type Principal struct {
	Name      string
	User      string // its account; empty: none
	AccountID uint64 // of that account
	ByGroup   bool   // that account is not one of the target's own
}

func (who Principal) has(a Account) bool { return a.User == who.User && a.ID == who.AccountID }

// Principal returns an initiator that has authenticated as a user; empty: as none.
func (t *Target) Principal(name, user string) Principal {
	all := t.AccountsOf(name)
	i := slices.IndexFunc(all, func(a Account) bool { return a.User == user })
	who := Principal{Name: name, User: user, ByGroup: user != ""}
	if i >= 0 {
		who.AccountID, who.ByGroup = all[i].ID, i >= len(t.Accounts)
	}
	return who
}

// AccountsOf returns the accounts that an initiator may authenticate with, the target's first.
func (t *Target) AccountsOf(initiator string) []Account {
	all := slices.Clip(t.Accounts)
	for _, g := range t.HostGroups {
		if g.Account != nil && slices.Contains(g.Initiators, initiator) {
			all = append(all, *g.Account)
		}
	}
	return all
}

// SecretOf returns the secret of a user, if the initiator may authenticate as that.
func (t *Target) SecretOf(initiator, user string) (Secret, bool) {
	for _, a := range t.AccountsOf(initiator) {
		if a.User == user {
			return a.Secret, true
		}
	}
	return Secret{}, false
}

// RequiresAuthentication reports whether an initiator must authenticate. A group's account does not
// lock its members out of the LUNs that they can use without it.
func (t *Target) RequiresAuthentication(initiator string) bool {
	return len(t.Accounts) > 0 || len(t.AccountsOf(initiator)) > 0 && len(t.LUNsFor(Principal{Name: initiator})) == 0
}

// Keeps reports whether an initiator that has logged in may stay.
func (t *Target) Keeps(who Principal) bool {
	return t.Allows(who.Name) && (!who.ByGroup || len(t.Accounts) == 0 || slices.ContainsFunc(t.AccountsOf(who.Name), who.has))
}

// LUNsFor returns the LUNs that an initiator sees, each with its rights there.
func (t *Target) LUNsFor(who Principal) (luns []LUN) {
	groups := t.groupsOf(who)
	for _, l := range t.LUNs {
		if l, sees := t.withRights(l, groups); sees {
			luns = append(luns, l)
		}
	}
	return luns
}

// LUNFor is LUNsFor for one number.
func (t *Target) LUNFor(who Principal, number int) (_ LUN, sees bool) {
	if i := slices.IndexFunc(t.LUNs, func(l LUN) bool { return l.Number == number }); i >= 0 {
		return t.withRights(t.LUNs[i], t.groupsOf(who))
	}
	return LUN{}, false
}

func (t *Target) groupsOf(who Principal) (names []string) {
	for _, g := range t.HostGroups {
		if slices.Contains(g.Initiators, who.Name) && (g.Account == nil || who.has(*g.Account)) {
			names = append(names, g.Name)
		}
	}
	return names
}

func (t *Target) withRights(l LUN, groups []string) (_ LUN, sees bool) {
	settings := t.Settings[l.Number]
	sees, l.Observer, l.Standby = !settings.Masked, settings.Masked, t.Standby
	for _, a := range settings.Groups {
		if slices.Contains(groups, a.Group) {
			sees, l.Observer = true, l.Observer && a.ReadOnly
		}
	}
	return l, sees
}

// Unauthenticated returns a group whose LUNs an initiator misses for lack of its account, or nil.
func (t *Target) Unauthenticated(who Principal) *HostGroup {
	for i, g := range t.HostGroups {
		if g.Account != nil && !who.has(*g.Account) && slices.Contains(g.Initiators, who.Name) {
			return &t.HostGroups[i]
		}
	}
	return nil
}

// PresentsLike reports whether two descriptions give every initiator the same LUNs.
func (t *Target) PresentsLike(o *Target) bool {
	return t.Standby == o.Standby && slices.Equal(t.LUNs, o.LUNs) && reflect.DeepEqual(t.Settings, o.Settings) && reflect.DeepEqual(t.HostGroups, o.HostGroups)
}
