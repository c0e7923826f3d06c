package print

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin/views"
)

// portalsText lists the addresses, with the group unless it is the first, and its state unless that
// is active.
func portalsText(t views.Target) string {
	texts := make([]string, 0, len(t.Portals))
	for _, p := range t.Portals {
		var notes []string
		if p.Group != 1 {
			notes = append(notes, fmt.Sprintf("group %d", p.Group))
		}
		if p.State != "" {
			notes = append(notes, p.State)
		}
		text := p.Address + yesNo(p.Host != "", "@"+p.Host, "")
		if len(notes) > 0 {
			text += " (" + strings.Join(notes, ", ") + ")"
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ", ")
}

// TargetTable writes a line for each target. If some targets belong to other hosts, it adds their
// state there.
func TargetTable(w io.Writer, targets []views.Target) error {
	return targetTable(w, targets, "IQN ", "LUNs")
}

// SubsystemTable is TargetTable for NVMe subsystems.
func SubsystemTable(w io.Writer, targets []views.Target) error {
	return targetTable(w, targets, "NQN ", "NAMESPACES")
}

func targetTable(w io.Writer, targets []views.Target, name, luns string) error {
	header := []string{name, "STATUS", luns, "HOST", "PORTAL(s)"}
	if slices.ContainsFunc(targets, isRemote) {
		header = append(header, "STATUS THERE")
	}
	return List(w, header, targets, func(t views.Target) []string {
		return []string{t.IQN + " ", t.Status, strconv.Itoa(len(t.LUNs)), orDash(t.Host), portalsText(t), yesNo(isRemote(t), t.State, "")}[:len(header)]
	})
}

// isRemote reports whether the target belongs to another host.
func isRemote(t views.Target) bool { return t.Status != t.State }

func orDash(text string) string { return cmp.Or(text, "-") }

// mebi is the unit for the sizes of LUNs.
const mebi = 1 << 20

// TargetText writes all details of a target. It leaves out properties that are not set.
func TargetText(w io.Writer, t views.Target) error {
	t = OneLine(t)
	var text strings.Builder
	line := func(name, value string) {
		if value != "" {
			fmt.Fprintf(&text, " %-12s %s\n", name+":", value)
		}
	}
	fmt.Fprintf(&text, "%s %s:\n", t.Label("Target"), t.IQN)
	line("Portals", portalsText(t))
	line("Shared", yesNo(t.SharedAddress != "", "with all "+t.Say("targets")+" at "+t.SharedAddress, ""))
	line("Status", t.Status+yesNo(isRemote(t), " ("+t.State+")", ""))
	line("Failure", t.Say(t.Failure))
	line("Registered", yesNo(t.Registered, "yes", "no"))
	line("Host", orDash(t.Host))
	line("Account", t.Account)
	line("Mutual", t.Mutual)
	line(yesNo(t.IsSubsystem(), "Allowed", "Initiators"), strings.Join(t.Initiators, ", "))
	line("Comment", t.Comment)
	for _, l := range t.LUNs {
		fmt.Fprintf(&text, " %s: %3d, Size: %8s, Used: %6s, Online: %s%s\n", t.Label("LUN"), l.Number, inMebi(l.Size), inMebi(l.TotalUsed()),
			yesNo(l.Online, "Yes", "No"), lunOrigin(l)+lunAccess(l))
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// lunOrigin returns the part of a LUN's line that says where its data are from.
func lunOrigin(l views.LUN) string {
	switch {
	case l.Kept:
		return ", Volume: " + l.Volume
	case l.Disk != "":
		return ", Shows: " + l.Disk
	case l.CloneOf == "":
		return ""
	case l.ReadOnly:
		return ", Shows: " + l.CloneOf
	}
	return ", Clone of: " + l.CloneOf
}

func lunAccess(l views.LUN) string {
	return yesNo(l.IsOpen(), "", ", Groups: "+strings.Join(l.GroupList(), " ")) +
		yesNo(l.Offline, yesNo(l.Temporary, ", offline for a rollback for up to a minute", ", taken offline"), "")
}

// HostGroupTable writes a line for each host group.
func HostGroupTable(w io.Writer, groups []views.HostGroup) error {
	return List(w, []string{"GROUP", "ACCOUNT", "TARGETS", "INITIATORS"}, groups, func(g views.HostGroup) []string {
		return []string{g.Name, orDash(g.Account), orDash(strings.Join(g.Targets, ",")), orDash(strings.Join(g.Initiators, ","))}
	})
}

// ClaimTable writes a line for each claim.
func ClaimTable(w io.Writer, claims []views.Claim) error {
	return List(w, []string{"NAME", "CLIENT", "PROTOCOL", "STATE", "VOLUME"}, claims, func(c views.Claim) []string {
		return []string{c.Name, c.Client, c.Protocol, c.State, orDash(c.Volume)}
	})
}

func inMebi(n uint64) string { return strconv.FormatUint((n+mebi-1)/mebi, 10) + "M" }

func yesNo(is bool, yes, no string) string {
	if is {
		return yes
	}
	return no
}

// SessionTable writes a line for each session.
func SessionTable(w io.Writer, sessions []views.Session) error {
	return List(w, []string{"INITIATOR", "ADDRESS", "SINCE (UTC)", "ACCOUNT", "PORTAL", "ISID"}, sessions, func(s views.Session) []string {
		return []string{s.Initiator, s.Address, utcText(s.Since), orDash(s.Account), s.Portal, s.ISID}
	})
}

// ControllerTable is SessionTable for an NVMe subsystem.
func ControllerTable(w io.Writer, sessions []views.Session) error {
	return List(w, []string{"HOST", "ADDRESS", "SINCE (UTC)", "ACCOUNT", "PORTAL", "CONTROLLER"}, sessions, func(s views.Session) []string {
		return []string{s.Initiator, s.Address, utcText(s.Since), orDash(s.Account), s.Portal, s.Controller()}
	})
}

// Connected lists the initiators that prevent the stop of a target.
func Connected(w io.Writer, t views.Target) error {
	t = OneLine(t)
	var text strings.Builder
	text.WriteString(t.Say("initiators still connected\n"))
	for _, s := range t.Sessions {
		fmt.Fprintf(&text, " %s:   %s (%s)\n", t.Label("Initiator"), s.Initiator, views.HostOf(s.Address))
	}
	fmt.Fprintf(&text, t.Say("Unable to stop target %s\n"), t.IQN)
	_, err := io.WriteString(w, text.String())
	return err
}

// InUse lists the initiators that are logged in to a target, and may use one of its LUNs.
func InUse(w io.Writer, lun uint32, t views.Target) error {
	t = OneLine(t)
	var text strings.Builder
	fmt.Fprintf(&text, t.Label("LUN %d may be in use. These initiators are logged in to target %s:\n"), lun, t.IQN)
	for _, s := range t.Sessions {
		fmt.Fprintf(&text, " %s:   %s (%s), since %s UTC\n", t.Label("Initiator"), s.Initiator, views.HostOf(s.Address), utcText(s.Since))
	}
	_, err := io.WriteString(w, text.String())
	return err
}
