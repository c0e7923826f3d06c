package scsi

import (
	"encoding/binary"

	"pstorage/target/internal/san"
)

// The target port groups and their states.
type (
	PortGroup   = san.PortGroup
	AccessState = san.AccessState
)

// The states that a group can have.
const (
	ActiveOptimized    = san.ActiveOptimized
	ActiveNonOptimized = san.ActiveNonOptimized
	Standby            = san.Standby
	Unavailable        = san.Unavailable
	Transitioning      = san.Transitioning
)

// PortGroups has the target port groups through which initiators reach a target.
type PortGroups interface {
	// Groups returns all groups, sorted by tag; there is at least one.
	Groups() []PortGroup
}

// singleGroup is the one group of a target whose transport implements no port groups.
type singleGroup struct{}

func (singleGroup) Groups() []PortGroup { return []PortGroup{{Tag: 1}} }

// AccessChanged takes over the states of a target's groups. The target's initiators get the unit
// attention ASYMMETRIC ACCESS STATE CHANGED.
func (u *LU) AccessChanged(target string, groups []PortGroup) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for n := range u.nexuses {
		if n.port.Target == target {
			n.updateAccess(groups)
			n.attention(ascAccessChanged)
		}
	}
}

// updateAccess sets the state of the group that the nexus goes through. The caller holds LU.mu.
func (n *Nexus) updateAccess(groups []PortGroup) {
	state := AccessState(n.access.Load())
	for _, g := range groups {
		if g.Tag == n.port.Tag {
			state = g.State
		}
	}
	if n.lu.owner != nil && state != Standby { // the transport is about to replace the LU
		state = Transitioning
	}
	n.access.Store(uint32(state) | n.access.Load()&predecessorLeaving)
}

// unreachable ends a command that the access state of its port group forbids (SPC-4, 5.16.2.4).
func (t *Task) unreachable(state AccessState, tr traits) bool {
	switch {
	case tr&anyState != 0, state == ActiveNonOptimized, state == ActiveOptimized:
		return false
	case tr&inStandby != 0 && (state == Standby || t.lu.owner != nil):
		return false
	case state == Standby:
		t.fail(keyNotReady, ascStandby)
	case state == Unavailable:
		t.fail(keyNotReady, ascUnavailable)
	default:
		t.fail(keyNotReady, ascTransition)
	}
	return true
}

// aluaCommands leaves out SET TARGET PORT GROUPS: the administrator sets the states. A host that
// may set them overrides the administrator, as Linux does through the first path that it finds.
func aluaCommands() []command {
	return []command{
		{op: opMaintenanceIn, action: saReportGroups, name: "REPORT TARGET PORT GROUPS", traits: reserveFree | anyState,
			usage:   []byte{opMaintenanceIn, 0xe0 | saReportGroups, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0, 0x07},
			prepare: func(t *Task) { t.wantIn(int(min(t.u32(6), maxReply))) }, start: startReportGroups},
	}
}

// startReportGroups encodes a descriptor for each group:
//
//	0      preferred, state
//	1      states supported: T, U, S, AN, AO
//	2..3   tag
//	5      status: how the state came about
//	7      number of ports, 1
//	8..11  relative target port identifier
//
// Before the descriptors there is their length and, in the extended format, a header of four bytes.
func startReportGroups(t *Task) bool {
	var b []byte
	switch t.CDB[1] >> 5 {
	case 0:
		b = make([]byte, 4)
	case 1:
		b = []byte{0, 0, 0, 0, 0x10, transitionSeconds, 0, 0}
	default:
		t.badField(1)
		return true
	}
	for _, g := range t.nexus.groups().Groups() {
		state := byte(g.State)
		if g.Preferred {
			state |= 0x80
		}
		b = append(b, state, 0x8f)
		b = binary.BigEndian.AppendUint16(b, g.Tag)
		b = append(b, 0, 0x02, 0, 1, 0, 0)
		b = binary.BigEndian.AppendUint16(b, g.Tag)
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	t.reply(b, int(min(t.u32(6), maxReply)))
	return true
}

// transitionSeconds is the implicit transition time: how long a change of state may take.
const transitionSeconds = 10
