package print

import (
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/meta/targetpb"
)

// Target is a registered iSCSI target, as seen from a host.
type Target struct {
	IQN        string    `json:"iqn"`
	Status     string    `json:"status"` // running, stopped, starting, stopping, service failed, remote or unregistered
	State      string    `json:"state"`  // the same without remote: as its own host reports it
	Failure    string    `json:"failure,omitempty"`
	Portals    []Portal  `json:"portals"`
	Registered bool      `json:"registered"`
	Host       string    `json:"host,omitempty"`
	HostName   string    `json:"host_name,omitempty"`
	Account    string    `json:"account,omitempty"`
	Mutual     string    `json:"mutual_account,omitempty"`
	Initiators []string  `json:"initiators,omitempty"`
	Comment    string    `json:"comment,omitempty"`
	LUNs       []LUN     `json:"luns"`
	Sessions   []Session `json:"sessions,omitempty"`
}

// Portal is an address of a target.
type Portal struct {
	Address string `json:"address"`
	Group   uint32 `json:"group"`
	State   string `json:"state,omitempty"` // state of the group, unless that is active
}

// GroupStates are the names of the states that a port group can have. The index is the
// scsi.AccessState.
var GroupStates = []string{"active", "non-optimized", "standby", "unavailable"}

// stateOf returns the name of a port group's state; empty: active.
func stateOf(t *targetpb.Target, group uint32) string {
	for _, g := range t.GetGroups() {
		switch {
		case g.GetId() != group || g.GetState() == 0:
		case int(g.GetState()) < len(GroupStates):
			return GroupStates[g.GetState()]
		default:
			return "in transition"
		}
	}
	return ""
}

// LUN is a volume of a target.
type LUN struct {
	Number    uint32 `json:"lun"`
	Size      uint64 `json:"size"`
	Used      uint64 `json:"used"`
	Online    bool   `json:"online"`
	BlockSize uint32 `json:"block_size"`
	ReadOnly  bool   `json:"read_only"`
	Volume    string `json:"volume"`
	CloneOf   string `json:"clone_of,omitempty"` // the snapshot of another volume from which it reads what was not written since
	Disk      string `json:"disk,omitempty"`     // the ploop disk that it shows
}

// Session is an initiator that is logged in.
type Session struct {
	Initiator string `json:"initiator"`
	Address   string `json:"address"`
	Since     int64  `json:"since_unix"`
	Account   string `json:"account,omitempty"`
	Portal    string `json:"portal"`
	ISID      string `json:"isid"`
}

// states are the names of a target's states.
var states = map[targetpb.Target_Status]string{
	targetpb.Target_STOPPED: "stopped", targetpb.Target_STARTING: "starting", targetpb.Target_RUNNING: "running",
	targetpb.Target_FAILED: "service failed", targetpb.Target_UNREGISTERED: "unregistered", targetpb.Target_STOPPING: "stopping",
}

// NewTarget converts a target to the view of a host.
func NewTarget(t *targetpb.Target, host string) Target {
	v := Target{IQN: t.GetName(), State: states[t.GetStatus()], Failure: t.GetFailure(), Registered: t.GetHost() != "", Host: t.GetHost(), HostName: t.GetHostName(),
		Account: t.GetAccount(), Mutual: t.GetMutual(), Initiators: t.GetInitiators(), Comment: t.GetComment(), Portals: []Portal{}, LUNs: []LUN{}}
	switch {
	case !v.Registered:
		v.State = states[targetpb.Target_UNREGISTERED]
		v.Status = v.State
	case v.Host != host:
		v.Status = "remote"
	default:
		v.Status = v.State
	}
	for _, p := range t.GetPortals() {
		group := max(p.GetGroup(), 1)
		v.Portals = append(v.Portals, Portal{p.GetAddress(), group, stateOf(t, group)})
	}
	online := t.GetStatus() == targetpb.Target_RUNNING
	for _, l := range t.GetLuns() {
		v.LUNs = append(v.LUNs, LUN{l.GetNumber(), l.GetSize(), l.GetUsed(), online, l.GetBlockSize(), l.GetReadOnly(), strings.TrimPrefix(l.GetPath(), "/"), l.GetCloneOf(), strings.TrimPrefix(l.GetDisk(), "/")})
	}
	for _, s := range t.GetSessions() {
		v.Sessions = append(v.Sessions, Session{s.GetInitiator(), s.GetAddress(), s.GetSinceUnix(), s.GetAccount(), s.GetPortal(), hex.EncodeToString(s.GetIsid())})
	}
	return v
}

// NewTargets converts targets to their views. host returns the name of a target's host if that is
// this machine.
func NewTargets(list []*targetpb.Target, host func(*targetpb.Target) string) []Target {
	views := make([]Target, 0, len(list))
	for _, t := range list {
		views = append(views, NewTarget(t, host(t)))
	}
	return views
}

// portals lists the addresses, with the group unless it is the first, and its state unless that is
// active.
func (t Target) portals() string {
	texts := make([]string, 0, len(t.Portals))
	for _, p := range t.Portals {
		var notes []string
		if p.Group != 1 {
			notes = append(notes, fmt.Sprintf("group %d", p.Group))
		}
		if p.State != "" {
			notes = append(notes, p.State)
		}
		text := p.Address
		if len(notes) > 0 {
			text += " (" + strings.Join(notes, ", ") + ")"
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ", ")
}

// TargetTable writes a line for each target. If some targets belong to other hosts, it adds their
// state there.
func TargetTable(w io.Writer, targets []Target) error {
	header, rows := []string{"IQN ", "STATUS", "LUNs", "HOST", "PORTAL(s)"}, make([][]string, 0, len(targets))
	remote := slices.ContainsFunc(targets, Target.remote)
	if remote {
		header = append(header, "STATUS THERE")
	}
	for _, t := range targets {
		row := []string{t.IQN + " ", t.Status, strconv.Itoa(len(t.LUNs)), orDash(t.Host), t.portals()}
		if remote {
			row = append(row, yesNo(t.remote(), t.State, ""))
		}
		rows = append(rows, row)
	}
	return Table(w, header, rows)
}

// remote reports whether the target belongs to another host.
func (t Target) remote() bool { return t.Status != t.State }

func orDash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

// mebi is the unit for the sizes of LUNs.
const mebi = 1 << 20

// TargetText writes all details of a target. It leaves out properties that are not set.
func TargetText(w io.Writer, t Target) error {
	t = OneLine(t)
	var text strings.Builder
	line := func(name, value string) {
		if value != "" {
			fmt.Fprintf(&text, " %-12s %s\n", name+":", value)
		}
	}
	fmt.Fprintf(&text, "Target %s:\n", t.IQN)
	line("Portals", t.portals())
	line("Status", t.Status+yesNo(t.remote(), " ("+t.State+")", ""))
	line("Failure", t.Failure)
	line("Registered", yesNo(t.Registered, "yes", "no"))
	line("Host", orDash(t.Host))
	line("Account", t.Account)
	line("Mutual", t.Mutual)
	line("Initiators", strings.Join(t.Initiators, ", "))
	line("Comment", t.Comment)
	for _, l := range t.LUNs {
		fmt.Fprintf(&text, " LUN: %3d, Size: %8s, Used: %6s, Online: %s%s\n", l.Number, inMebi(l.Size), inMebi(l.Used), yesNo(l.Online, "Yes", "No"), l.origin())
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// origin returns the part of a LUN's line that says where its data are from.
func (l LUN) origin() string {
	switch {
	case l.Disk != "":
		return ", Shows: " + l.Disk
	case l.CloneOf == "":
		return ""
	case l.ReadOnly:
		return ", Shows: " + l.CloneOf
	}
	return ", Clone of: " + l.CloneOf
}

func inMebi(n uint64) string { return strconv.FormatUint((n+mebi-1)/mebi, 10) + "M" }

func yesNo(is bool, yes, no string) string {
	if is {
		return yes
	}
	return no
}

// SessionTable writes a line for each session.
func SessionTable(w io.Writer, sessions []Session) error {
	rows := make([][]string, 0, len(sessions))
	for _, s := range sessions {
		since := time.Unix(s.Since, 0).UTC().Format("2006-01-02 15:04:05")
		rows = append(rows, []string{s.Initiator, s.Address, since, orDash(s.Account), s.Portal, s.ISID})
	}
	return Table(w, []string{"INITIATOR", "ADDRESS", "SINCE (UTC)", "ACCOUNT", "PORTAL", "ISID"}, rows)
}

// Connected lists the initiators that prevent the stop of a target.
func Connected(w io.Writer, t Target) error {
	t = OneLine(t)
	var text strings.Builder
	text.WriteString("initiators still connected\n")
	for _, s := range t.Sessions {
		fmt.Fprintf(&text, " Initiator:   %s (%s)\n", s.Initiator, s.host())
	}
	fmt.Fprintf(&text, "Unable stop target %s\n", t.IQN)
	_, err := io.WriteString(w, text.String())
	return err
}

// host returns the address from which the session comes, without the port.
func (s *Session) host() string {
	if host, _, err := net.SplitHostPort(s.Address); err == nil {
		return host
	}
	return s.Address
}

// InUse lists the initiators that are logged in to a target, and may use one of its LUNs.
func InUse(w io.Writer, lun uint32, t Target) error {
	t = OneLine(t)
	var text strings.Builder
	fmt.Fprintf(&text, "LUN %d may be in use: these initiators are logged in to target %s\n", lun, t.IQN)
	for _, s := range t.Sessions {
		fmt.Fprintf(&text, " Initiator:   %s (%s), since %s UTC\n", s.Initiator, s.host(), time.Unix(s.Since, 0).UTC().Format(time.DateTime))
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// Account is a CHAP account.
type Account struct {
	User    string   `json:"user"`
	Targets []string `json:"targets"`
	Changed int64    `json:"changed_unix,omitempty"`
}

// NewAccounts converts CHAP accounts to their views.
func NewAccounts(list []*targetpb.Account) []Account {
	views := make([]Account, 0, len(list))
	for _, a := range list {
		views = append(views, Account{a.GetUser(), append([]string{}, a.GetTargets()...), a.GetChangedUnix()})
	}
	return views
}
