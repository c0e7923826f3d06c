package action

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/target/iscsi"
)

// maxPlainLUN is the highest number that all initiators show as it is.
const maxPlainLUN = 255

var lunActions = []*Action{
	{ID: "serve-iscsi", run: serveISCSI, prepare: prepareServing, commands: servingCommands, Title: "Serve {volume} over iSCSI", Button: "Serve",
		Words: words("iscsi lun-add"), Next: connectPage + "&client=iscsi",
		About: "The volume becomes a LUN that only the hosts you choose can see. It must not be in use, and is then no longer served over NBD.",
		Fields: []Field{{Name: "volume", Kind: Given, Flag: "--volume"},
			{Name: "target", Label: "Target", Flag: "-t", Kind: Choice, None: "New target", Optional: true},
			{Name: "group", Label: "Host group", Flag: "--group", Kind: Choice, None: "Enter initiator names", Optional: true},
			{Name: "initiators", Label: "Initiators that can connect", When: "group=", Unlisted: true, Example: "iqn.1993-08.org.debian:01:host1",
				Hint: "Space-separated IQNs. On Linux, see /etc/iscsi/initiatorname.iscsi."},
			{Name: "name", Label: "Name of the new target", When: "target=", Unlisted: true},
			{Name: "address", Label: "Address of the new target", When: "target=", Unlisted: true, Optional: true,
				Hint: "For failover, enter an unused IP address in the hosts' subnet. A host's own address, which is the default, cannot fail over. " +
					"Separate several addresses for multipath with spaces."},
			{Name: "account", Label: "CHAP account of the new target", When: "target=", Kind: Choice, None: "No CHAP", Unlisted: true, Optional: true,
				Hint: "Without CHAP, a host is identified only by the name that it claims."},
			{Name: "lun", Label: "LUN number", Flag: "-l", Kind: Number, Optional: true, More: true, Hint: "Defaults to the next free number."},
			{Name: "readonly", Label: "Read-only", Flag: "--read-only", Kind: Check, Optional: true, More: true}}},
}

// lunOf returns the target that has a volume as a LUN; nil: none does.
func lunOf(targets []views.Target, volume string) (*views.Target, views.LUN) {
	for i, t := range targets {
		if at := slices.IndexFunc(t.LUNs, func(l views.LUN) bool { return l.Volume == volume }); at >= 0 {
			return &targets[i], t.LUNs[at]
		}
	}
	return nil, views.LUN{}
}

// isLimitedTo reports whether a LUN is limited to host groups, among them this one.
func isLimitedTo(l views.LUN, g views.HostGroup) bool {
	return !l.IsOpen() && (slices.Contains(*l.Groups, g.Name) || slices.Contains(*l.Groups, g.Name+":ro"))
}

// admits reports whether an initiator that can log in to the target sees a LUN.
func admits(l views.LUN, groups []views.HostGroup, initiator string) bool {
	return l.IsOpen() || slices.ContainsFunc(groups, func(g views.HostGroup) bool { return isLimitedTo(l, g) && slices.Contains(g.Initiators, initiator) })
}

var notInName = regexp.MustCompile(`[^a-z0-9]+`)

// plainName returns the end of a text, in a form that suits both targets and host groups.
func plainName(text string) string {
	name := notInName.ReplaceAllString(strings.ToLower(text), "-")
	return cmp.Or(strings.Trim(name[max(0, len(name)-40):], "-"), "lun")
}

// unusedName appends a number to a name that is taken.
func unusedName(name string, taken func(string) bool) string {
	candidate := name
	for n := 2; taken(candidate); n++ {
		candidate = fmt.Sprintf("%s-%d", name, n)
	}
	return candidate
}

func groupNameFor(initiators []string) string {
	return "host-" + plainName(initiators[0][strings.LastIndexByte(initiators[0], ':')+1:])
}

func prepareServing(ctx context.Context, c *admin.Client, f *Form) error {
	targets, targetsErr := c.Targets(ctx)
	groups, groupsErr := c.HostGroups(ctx, "")
	accounts, accountsErr := c.CHAPAccounts(ctx, "")
	here, err := c.Networks(ctx, 0)
	if err := cmp.Or(targetsErr, groupsErr, accountsErr, err); err != nil {
		return err
	}
	targets = slices.DeleteFunc(targets, views.Target.IsSubsystem)
	short := views.Map(targets, func(t views.Target) string { return strings.TrimPrefix(t.IQN, iscsi.DefaultPrefix) })
	f.offer("target", short)
	f.offer("group", views.Map(groups, func(g views.HostGroup) string { return g.Name }))
	f.offer("account", views.Map(accounts, func(a views.Account) string { return a.User }))
	// The volume's own name is that of its automatic target.
	f.suggest("name", unusedName(plainName(f.Values.Get("volume"))+"-target", func(name string) bool { return slices.Contains(short, name) }))
	if len(here.Front) == 0 {
		f.suggest("address", f.Address)
	}
	return nil
}

func servingCommands(a *Action, values url.Values) (all [][]string) {
	t := &task{Action: a, Values: values}
	each := func(flag string, list []string) (args []string) {
		for _, value := range list {
			args = append(args, flag, value)
		}
		return args
	}
	initiators, err := admin.InitiatorNames(t.text("initiators"))
	if err != nil {
		initiators = []string{"IQN"}
	}
	group, target, lun := cmp.Or(t.text("group"), groupNameFor(initiators)), cmp.Or(t.text("target"), t.text("name"), "NAME"), "NUMBER"
	if t.text("group") == "" {
		all = append(all, append([]string{"iscsi", "group-create", "-g", group}, each("-i", initiators)...))
	}
	if t.text("target") == "" {
		lun = "1"
		all = append(all, slices.Concat([]string{"iscsi", "create", "-n", target},
			each("-a", strings.Fields(t.text("address"))), each("-u", strings.Fields(t.text("account"))), each("-i", initiators)))
	}
	all = append(all, a.Args(url.Values{"volume": values["volume"], "readonly": values["readonly"],
		"target": {target}, "group": {group}, "lun": {cmp.Or(t.text("lun"), lun)}}))
	if t.text("target") != "" {
		all = append(all, append([]string{"iscsi", "set", "-t", target}, each("--add-initiator", initiators)...))
	}
	return append(all, []string{"iscsi", "start", "-t", target})
}

// serving makes a volume a LUN for one host group. The LUN has that limit from its first moment, so
// no later step, and no failure, can show it to other hosts. Each step is skipped if it is done.
type serving struct {
	*task
	volume    string
	groups    []views.HostGroup
	group     views.HostGroup // without a revision, it has to be created
	target    views.Target    // likewise
	confirmed string          // the effects on other LUNs that the user has accepted
	changed   bool
}

func serveISCSI(ctx context.Context, t *task) error {
	s := &serving{task: t}
	for _, step := range []func(context.Context) error{s.findTarget, s.findGroup, s.checkVolume, s.confirmEffects,
		s.createGroup, s.createTarget, s.addLUN, s.admit, s.start} {
		if err := step(ctx); err != nil && s.changed {
			return fmt.Errorf("%w\nThe setup is incomplete, and the steps above remain in effect. To complete it, submit the form again", err)
		} else if err != nil {
			return err
		}
	}
	_, lun := s.lun()
	return t.result(nil, "%s is served as LUN %d of %s to %s", s.volume, lun.Number, s.target.IQN, strings.Join(s.group.Initiators, ", "))
}

func (s *serving) lun() (*views.Target, views.LUN) { return lunOf([]views.Target{s.target}, s.volume) }

// did reports a step. One that has failed may have been stored if the cluster did not confirm it.
func (s *serving) did(err error, format string, args ...any) error {
	s.changed = s.changed || err == nil || admin.CodeOf(err) == admin.Unavailable
	return s.result(err, format, args...)
}

// findTarget takes a target of the new one's name only if it can be from an earlier attempt.
func (s *serving) findTarget(ctx context.Context) error {
	v, err := s.admin.Volume(ctx, s.text("volume"))
	if err != nil {
		return err
	}
	iqn, err := admin.IQN(admin.ISCSIName(strings.ToLower(cmp.Or(s.text("target"), s.text("name")))))
	if err != nil {
		return err
	}
	s.volume = v.Name
	switch s.target, err = s.admin.Target(ctx, iqn); {
	case s.text("target") != "":
		return err
	case admin.CodeOf(err) == admin.NotFound:
		s.target = views.Target{IQN: iqn}
		return nil
	case err != nil:
		return err
	}
	isOther := func(l views.LUN) bool { return l.Volume != s.volume }
	lacks := func(text string) bool {
		_, notIP := netip.ParseAddr(text)
		_, notPortal := netip.ParseAddrPort(text)
		return (notIP == nil || notPortal == nil) && !slices.ContainsFunc(s.target.Portals, func(p views.Portal) bool { return p.Address == text })
	}
	if s.target.Account != s.text("account") || slices.ContainsFunc(s.target.LUNs, isOther) || slices.ContainsFunc(strings.Fields(s.text("address")), lacks) {
		return admin.Errorf(admin.Exists, "target %s already exists with other settings or LUNs; select it in the list, or choose another name", iqn)
	}
	return nil
}

// findGroup prefers an existing group with exactly the chosen members.
func (s *serving) findGroup(ctx context.Context) (err error) {
	if s.groups, err = s.admin.HostGroups(ctx, ""); err != nil {
		return err
	}
	find := func(name string) int {
		return slices.IndexFunc(s.groups, func(g views.HostGroup) bool { return g.Name == name })
	}
	if name := s.text("group"); name != "" {
		i := find(name)
		if i < 0 || len(s.groups[i].Initiators) == 0 { // to a target, an empty list means all initiators
			return admin.Errorf(admin.NotFound, "host group %s does not exist or has no members", name)
		}
		s.group = s.groups[i]
		return nil
	}
	initiators, err := admin.InitiatorNames(s.text("initiators"))
	if err != nil {
		return err
	}
	s.group = views.HostGroup{Initiators: initiators, Name: unusedName(groupNameFor(initiators), func(name string) bool { return find(name) >= 0 })}
	_, lun := s.lun()
	for _, g := range s.groups {
		if slices.Equal(g.Initiators, initiators) && (s.group.Revision == 0 && g.Account == "" || isLimitedTo(lun, g)) {
			s.group = g
		}
	}
	return nil
}

// checkVolume refuses what would change the access of a host to a LUN that it has now.
func (s *serving) checkVolume(ctx context.Context) error {
	targets, err := s.admin.Targets(ctx)
	if err != nil {
		return err
	}
	number, err := s.number("lun", 32)
	if err != nil {
		return err
	}
	if t, l := lunOf(targets, s.volume); t != nil && (t.IQN != s.target.IQN || !slices.Equal(l.GroupList(), []string{s.group.Name}) ||
		l.ReadOnly != (s.text("readonly") != "") || s.text("lun") != "" && uint64(l.Number) != number) {
		return admin.Errorf(admin.Exists, "%s is already LUN %d of %s (host groups: %s); change or remove that LUN on the target's page",
			s.volume, l.Number, t.IQN, strings.Join(l.GroupList(), ", "))
	}
	for _, g := range s.groups { // a session has one account
		i := slices.IndexFunc(g.Initiators, func(name string) bool { return slices.Contains(s.group.Initiators, name) })
		if i >= 0 && g.Account != s.group.Account && slices.Contains(g.Targets, s.target.IQN) {
			return admin.Errorf(admin.Refused, "initiator %s uses target %s through host group %s, which has other CHAP settings, so it could lose LUNs; "+
				"select that group, or a new target", g.Initiators[i], s.target.IQN, g.Name)
		}
	}
	return nil
}

// unlisted returns the chosen initiators that the target does not let in.
func (s *serving) unlisted() []string {
	return slices.DeleteFunc(slices.Clone(s.group.Initiators), func(name string) bool {
		return len(s.target.Initiators) == 0 || slices.Contains(s.target.Initiators, name)
	})
}

func lunNames(luns []views.LUN) string {
	return english.Names("LUN", views.Map(luns, func(l views.LUN) string { return fmt.Sprintf("%d (%s)", l.Number, l.Volume) }), len(luns))
}

// effects says who gets access to the target's other LUNs; empty: nobody does.
func (s *serving) effects() string {
	var lines []string
	others := slices.DeleteFunc(slices.Clone(s.target.LUNs), func(l views.LUN) bool { return l.Volume == s.volume })
	for _, name := range s.group.Initiators {
		// A group's account also lets its members in, so being listed does not prove access.
		isUser := slices.Contains(s.target.Initiators, name) && (s.group.Account == "" || slices.Contains(s.group.Targets, s.target.IQN))
		gained := slices.DeleteFunc(slices.Clone(others), func(l views.LUN) bool {
			return isUser || !admits(l, s.groups, name) || !l.IsOpen() && len(s.target.Initiators) == 0
		})
		if len(gained) > 0 {
			lines = append(lines, fmt.Sprintf("Initiator %s will also have access to %s.", name, lunNames(gained)))
		}
	}
	if s.target.State == "stopped" && len(others) > 0 {
		lines = append(lines, fmt.Sprintf("The target is stopped. Starting it also serves %s.", lunNames(others)))
	}
	return strings.Join(views.Map(lines, views.Printable), "\n")
}

// confirmEffects is repeated before each step that widens access, since the target may have
// changed while a question was open.
func (s *serving) confirmEffects(ctx context.Context) (err error) {
	for effects := s.effects(); effects != "" && effects != s.confirmed; effects = s.effects() {
		question := fmt.Sprintf("Use target %s? To keep its LUNs separate, cancel and choose a new target.\n\n%s", s.target.IQN, effects)
		if !s.dialog.ask(ctx, question) {
			if s.changed {
				return admin.Errorf(admin.Refused, "not confirmed")
			}
			return errNotConfirmed
		}
		s.confirmed = effects
		if err = s.reload(ctx); err != nil {
			return err
		}
	}
	return nil
}

// reload fails if the group no longer has the members that were chosen.
func (s *serving) reload(ctx context.Context) (err error) {
	if s.groups, err = s.admin.HostGroups(ctx, ""); err != nil {
		return err
	}
	if s.group.Revision != 0 && !slices.ContainsFunc(s.groups, func(g views.HostGroup) bool { return g.Name == s.group.Name && g.Revision == s.group.Revision }) {
		return admin.Errorf(admin.Refused, "another user changed host group %s in the meantime; review the change and try again", s.group.Name)
	}
	s.target, err = s.admin.Target(ctx, s.target.IQN)
	return err
}

func (s *serving) createGroup(ctx context.Context) error {
	if s.group.Revision != 0 {
		return nil
	}
	created, err := s.admin.CreateHostGroup(ctx, s.group.Name, admin.HostGroupOptions{Initiators: &s.group.Initiators})
	s.group = created
	return s.did(err, "created host group %s", created.Name)
}

func (s *serving) createTarget(ctx context.Context) (err error) {
	if s.target.Revision != 0 {
		return nil
	}
	s.target, err = s.admin.CreateTargetAs(ctx, false, s.target.IQN,
		admin.CreateTargetOptions{Portals: strings.Fields(s.text("address")), Initiators: s.group.Initiators, Account: s.text("account")})
	return s.did(err, "created target %s", s.target.IQN)
}

// nextLUN avoids the gaps that removed LUNs have left, because initiators may remember those disks.
func nextLUN(luns []views.LUN) (next uint32) {
	for _, l := range luns {
		next = max(next, l.Number)
	}
	if next++; next <= maxPlainLUN {
		return next
	}
	for next = 1; slices.ContainsFunc(luns, func(l views.LUN) bool { return l.Number == next }); {
		next++
	}
	return next
}

func (s *serving) addLUN(ctx context.Context) error {
	if t, _ := s.lun(); t != nil {
		return nil
	}
	number, err := s.number("lun", 32)
	if s.text("lun") == "" {
		number = uint64(nextLUN(s.target.LUNs))
	}
	if err == nil {
		s.target, err = s.admin.AddLUN(ctx, s.target.IQN, uint32(number),
			admin.AddLUNOptions{Volume: s.volume, Groups: []string{s.group.Name}, ReadOnly: s.text("readonly") != ""})
	}
	return s.did(err, "added LUN %d for host group %s", number, s.group.Name)
}

// admit leaves a target without a list as it is, since a list would lock its other users out.
func (s *serving) admit(ctx context.Context) error {
	if err := s.confirmEffects(ctx); err != nil {
		return err
	}
	added := s.unlisted()
	if len(added) == 0 {
		return nil
	}
	changed, err := s.admin.SetTarget(ctx, s.target.IQN, admin.SetTargetOptions{AddInitiators: added, Revision: s.target.Revision})
	s.target = changed
	return s.did(err, "allowed %s to log in", strings.Join(added, ", "))
}

func (s *serving) start(ctx context.Context) error {
	if s.target.State == "running" {
		return nil
	}
	_, err := s.admin.StartTarget(ctx, s.target.IQN, targetWait(s.task))
	return s.did(err, "started the target")
}
