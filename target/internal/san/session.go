package san

import "time"

// Session describes a session with a target.
type Session struct {
	Initiator string  // its name
	ISID      [6]byte // for NVMe, the controller ID
	Address   string  // address of the initiator
	Portal    string  // address that the initiator has connected to
	Account   string  // that the initiator has authenticated itself with; empty: none
	Since     time.Time
	Problem   string // what the initiator has to resolve before it can use some LUNs; empty: nothing
	Failure   string // why the server cannot serve it one of its LUNs; empty: it serves all
	// Former has, by LUN, the Contents that the initiator has used there and the LUN no longer has.
	Former map[int]uint64
}
