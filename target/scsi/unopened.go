package scsi

// Unopened is a logical unit whose device is not open yet. Initiators look for disks once, when
// they log in, and never use a LUN that does not identify itself as a disk then. So the unit
// identifies itself, and answers BUSY to everything else.
type Unopened struct {
	ID        *[16]byte // of the volume; nil: not known yet
	Removable bool
	Barred    bool // it will not be opened, so commands fail instead of getting BUSY
	Port      Port // of the nexus that sends the command
}

// Prepare executes a command. It allocates t.Buf for the answer.
func (u *Unopened) Prepare(t *Task, luns ...uint64) {
	switch {
	case t.CDB[0] == opReportLUNs:
		NoLU(t, true, luns...)
	case t.CDB[0] == opMaintenanceIn && t.CDB[1]&serviceActionField == saReportGroups && !u.Barred: // Linux fails the path after BUSY
		t.Buf, t.nexus = make([]byte, maxInquiry), &Nexus{port: u.Port}
		startReportGroups(t)
		t.nexus, t.InLen = nil, min(t.InLen, len(t.Buf))
	case t.CDB[0] != opInquiry || t.CDB[1]&3 == 1 && !u.knows(t.CDB[2]):
		u.refuse(t)
	default:
		t.Buf = make([]byte, maxInquiry)
		lu := &LU{}
		lu.set(removable, u.Removable)
		if u.ID != nil {
			lu.id = *u.ID
		}
		t.nexus, t.lu = &Nexus{lu: lu, port: u.Port}, lu
		startInquiry(t)
		t.nexus, t.lu = nil, nil
	}
}

func (u *Unopened) refuse(t *Task) {
	if t.Refuse(Busy); u.Barred {
		t.fail(keyIllegal, ascNoAccessRights)
	}
}

// maxInquiry is room for the longest page that an unopened unit has.
const maxInquiry = 1024

// knows reports whether the LU can answer a request for a vital product data page without the
// device: with the page, or that there is no such page.
func (u *Unopened) knows(page byte) bool {
	if page == vpdSerial || page == vpdIdentification {
		return u.ID != nil
	}
	return !needsDevice(page)
}

func needsDevice(page byte) bool { return page == vpdBlockLimits || page == vpdProvisioning }
