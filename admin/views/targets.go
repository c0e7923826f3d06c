package views

import (
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"pstorage/internal/nqn"
	"pstorage/meta/targetpb"
)

// Target is a registered iSCSI target or NVMe subsystem, as seen from a host.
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

	// SharedAddress identifies the targets that share their addresses and move together.
	SharedAddress string `json:"shared_address,omitempty"`
	// Revision changes with every change of the target.
	Revision uint64 `json:"-"`
}

// IsSubsystem reports whether the target is served over NVMe, so that its name is an NQN.
func (t Target) IsSubsystem() bool { return nqn.Is(t.IQN) }

// Protocol returns "iscsi" or "nvme", which is also the command that manages the target.
func (t Target) Protocol() string {
	if t.IsSubsystem() {
		return "nvme"
	}
	return "iscsi"
}

// ProtocolName returns "iSCSI" or "NVMe/TCP".
func (t Target) ProtocolName() string {
	if t.IsSubsystem() {
		return "NVMe/TCP"
	}
	return "iSCSI"
}

// KindOfName returns "IQN" or "NQN".
func (t Target) KindOfName() string {
	if t.IsSubsystem() {
		return "NQN"
	}
	return "IQN"
}

// Portal is an address of a target.
type Portal struct {
	Address string `json:"address"`
	Group   uint32 `json:"group"`
	State   string `json:"state,omitempty"` // state of the group, unless that is active
	Host    string `json:"host,omitempty"`  // whose fixed address it is
}

// Text returns the portal in the syntax of admin.CreateTargetOptions.
func (p Portal) Text() string {
	return strings.TrimSuffix(fmt.Sprintf("%s,%d@%s", p.Address, p.Group, p.Host), "@")
}

func newPortal(t *targetpb.Target, p *targetpb.Portal) Portal {
	v := Portal{Address: p.GetAddress(), Group: max(p.GetGroup(), 1), Host: p.GetHost()}
	switch {
	case p.GetDown():
		v.State = "down"
	case p.GetHostId() != "" && p.GetHostId() != t.GetHostId():
		v.State = "standby"
	default:
		v.State = stateOf(t, v.Group)
	}
	return v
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
	Earlier   uint64 `json:"used_earlier,omitempty"` // bytes from before rollbacks, which Used does not include
	Online    bool   `json:"online"`
	BlockSize uint32 `json:"block_size"`
	ReadOnly  bool   `json:"read_only"`
	Volume    string `json:"volume"`
	CloneOf   string `json:"clone_of,omitempty"` // the snapshot of another volume from which it reads what was not written since
	Disk      string `json:"disk,omitempty"`     // the ploop disk that it shows
	Kept      bool   `json:"kept,omitempty"`     // the volume is not deleted with the LUN
	Offline   bool   `json:"offline,omitempty"`  // an administrator has hidden it from all initiators
	// Groups are the host groups that see it, as NAME or NAME:ro; nil: all initiators do.
	Groups *[]string `json:"groups,omitempty"`
	// Temporary is set if it is offline only for a rollback, and will come online by itself.
	Temporary bool `json:"-"`
}

// TotalUsed returns the bytes in the chunks of the LUN and its snapshots, up to its size.
func (l LUN) TotalUsed() uint64 { return min(l.Used+l.Earlier, l.Size) }

// IsOpen reports whether the LUN is not limited to host groups.
func (l LUN) IsOpen() bool { return l.Groups == nil }

// GroupList returns Groups in the syntax of admin.SetLUNOptions, which has words for all and none.
func (l LUN) GroupList() []string {
	switch {
	case l.IsOpen():
		return []string{"all"}
	case len(*l.Groups) == 0:
		return []string{"none"}
	}
	return *l.Groups
}

// GroupsOf converts the mask of a LUN to LUN.Groups.
func GroupsOf(mask *targetpb.LunMask) *[]string {
	if mask == nil {
		return nil
	}
	return new(Map(mask.GetGroups(), func(g *targetpb.GroupAccess) string {
		if g.GetReadOnly() {
			return g.GetName() + ":ro"
		}
		return g.GetName()
	}))
}

// HostGroup is a named set of iSCSI initiators.
type HostGroup struct {
	Name       string   `json:"name"`
	Initiators []string `json:"initiators"`
	Account    string   `json:"account,omitempty"`
	Targets    []string `json:"targets"` // whose LUNs name it
	// Revision changes with every change of the group.
	Revision uint64 `json:"-"`
}

// NewHostGroup converts a host group to its view.
func NewHostGroup(g *targetpb.HostGroup) HostGroup {
	return HostGroup{g.GetName(), append([]string{}, g.GetInitiators()...), g.GetAccount(), append([]string{}, g.GetTargets()...), g.GetRevision()}
}

// Session is an initiator that is logged in.
type Session struct {
	Initiator string    `json:"initiator"`
	Address   string    `json:"address"`
	Since     int64     `json:"since_unix"`
	SinceAt   time.Time `json:"since,omitzero"`
	Account   string    `json:"account,omitempty"`
	Portal    string    `json:"portal"`
	ISID      string    `json:"isid"`
	Problem   string    `json:"problem,omitempty"` // why the initiator cannot use some LUNs
}

// states are the names of a target's states.
var states = map[targetpb.Target_Status]string{
	targetpb.Target_STOPPED: "stopped", targetpb.Target_STARTING: "starting", targetpb.Target_RUNNING: "running",
	targetpb.Target_FAILED: "service failed", targetpb.Target_UNREGISTERED: "unregistered", targetpb.Target_STOPPING: "stopping",
}

// NewTarget converts a target to the view of a host.
func NewTarget(t *targetpb.Target, host string) Target {
	v := Target{IQN: t.GetName(), State: states[t.GetStatus()], Failure: t.GetFailure(), Revision: t.GetRevision(),
		Registered: t.GetHost() != "", Host: t.GetHost(), HostName: t.GetHostName(), SharedAddress: t.GetSharedAddress(),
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
		v.Portals = append(v.Portals, newPortal(t, p))
	}
	online := t.GetStatus() == targetpb.Target_RUNNING
	for _, l := range t.GetLuns() {
		v.LUNs = append(v.LUNs, LUN{l.GetNumber(), l.GetSize(), l.GetUsed(), l.GetUsedEarlier(), online && !l.GetOffline(), l.GetBlockSize(),
			l.GetReadOnly(), strings.TrimPrefix(l.GetPath(), "/"), l.GetCloneOf(), strings.TrimPrefix(l.GetDisk(), "/"), l.GetKept(),
			l.GetOffline(), GroupsOf(l.GetMask()), l.GetTemporary()})
	}
	for _, s := range t.GetSessions() {
		v.Sessions = append(v.Sessions, Session{s.GetInitiator(), s.GetAddress(), s.GetSinceUnix(), Time(s.GetSinceUnix()),
			s.GetAccount(), s.GetPortal(), hex.EncodeToString(s.GetIsid()), s.GetProblem()})
	}
	return v
}

// NewTargets converts targets to their views. host returns the name of a target's host if that is
// this machine.
func NewTargets(list []*targetpb.Target, host func(*targetpb.Target) string) []Target {
	return Map(list, func(t *targetpb.Target) Target { return NewTarget(t, host(t)) })
}

// Account is a CHAP account.
type Account struct {
	User      string    `json:"user"`
	Targets   []string  `json:"targets"`
	Changed   int64     `json:"changed_unix,omitempty"`
	ChangedAt time.Time `json:"changed,omitzero"`
}

// NewAccounts converts CHAP accounts to their views.
func NewAccounts(list []*targetpb.Account) []Account {
	return Map(list, func(a *targetpb.Account) Account {
		return Account{a.GetUser(), append([]string{}, a.GetTargets()...), a.GetChangedUnix(), Time(a.GetChangedUnix())}
	})
}
