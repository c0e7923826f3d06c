package san

// AccessState is the asymmetric access state of a target port group (SPC-4, 5.16.2.4): how well
// initiators reach a logical unit through the group.
type AccessState byte

// The states that a group can have.
const (
	ActiveOptimized    AccessState = 0x0
	ActiveNonOptimized AccessState = 0x1
	Standby            AccessState = 0x2
	Unavailable        AccessState = 0x3
	Transitioning      AccessState = 0xf
)

// Valid reports whether a group can have the state.
func (s AccessState) Valid() bool { return s <= Unavailable || s == Transitioning }

// PortGroup is a target port group. It has one port, whose relative target port identifier is the
// group's tag.
type PortGroup struct {
	Tag       uint16
	State     AccessState
	Preferred bool
}
