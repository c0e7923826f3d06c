package scsi

import (
	"encoding/binary"

	"pstorage/target/internal/iometrics"
)

// controlCommands has the commands that describe the disk. Those that report its size and its cache
// work in every access state: a host asks once, when it finds the path, and relies on the answers
// when the path becomes active. They also work under every persistent reservation, although SPC
// refuses MODE SENSE under the exclusive access types. Linux takes a refusal for a disk without a
// cache, and would send no flushes after it has registered or taken over.
func controlCommands() []command {
	allocation1 := func(t *Task) { t.wantIn(int(t.CDB[4])) }
	allocation4 := func(at int) func(*Task) {
		return func(t *Task) { t.wantIn(int(min(t.u32(at), maxReply))) }
	}
	plain := func(op byte, name string, tr traits, usage []byte, prepare func(*Task), start func(*Task) bool) command {
		return command{op: op, action: -1, name: name, traits: tr, usage: usage, prepare: prepare, start: start}
	}
	return []command{
		plain(opTestUnitReady, "TEST UNIT READY", medium|persistFree, []byte{opTestUnitReady, 0, 0, 0, 0, 0x07}, prepareNothing, startNothing),
		plain(opRequestSense, "REQUEST SENSE", anyTime|anyState|reserveFree, []byte{opRequestSense, 0x01, 0, 0, 0xff, 0x07}, allocation1, startRequestSense),
		plain(opInquiry, "INQUIRY", anyTime|anyState|reserveFree, []byte{opInquiry, 0x01, 0xff, 0xff, 0xff, 0x07}, prepareAllocation(3), startInquiry),
		plain(opReportLUNs, "REPORT LUNS", anyTime|anyState|reserveFree,
			[]byte{opReportLUNs, 0, 0xff, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0, 0x07}, allocation4(6), startReportLUNs),
		plain(opModeSense6, "MODE SENSE(6)", anyState|persistFree, []byte{opModeSense6, 0x08, 0xff, 0xff, 0xff, 0x07}, allocation1, startModeSense),
		plain(opModeSense10, "MODE SENSE(10)", anyState|persistFree,
			[]byte{opModeSense10, 0x18, 0xff, 0xff, 0, 0, 0, 0xff, 0xff, 0x07}, prepareAllocation(7), startModeSense),
		{op: opModeSelect6, action: -1, name: "MODE SELECT(6)", traits: inStandby, usage: []byte{opModeSelect6, 0x11, 0, 0, 0xff, 0x07},
			prepare: prepareModeSelect, start: startModeSelect},
		{op: opModeSelect10, action: -1, name: "MODE SELECT(10)", traits: inStandby, usage: []byte{opModeSelect10, 0x11, 0, 0, 0, 0, 0, 0xff, 0xff, 0x07},
			prepare: prepareModeSelect, start: startModeSelect},
		plain(opLogSense, "LOG SENSE", persistFree|inStandby, []byte{opLogSense, 0, 0x3f, 0xff, 0, 0xff, 0xff, 0xff, 0xff, 0x07},
			prepareAllocation(7), startLogSense),
		{op: opStartStop, action: -1, name: "START STOP UNIT", usage: []byte{opStartStop, 0x01, 0, 0x0f, 0xf7, 0x07},
			prepare: prepareStartStop, start: startStartStop, unreserved: func(t *Task) bool { return t.CDB[4]&(startBit|powerField) == startBit }},
		{op: opPreventAllow, action: -1, name: "PREVENT ALLOW MEDIUM REMOVAL", usage: []byte{opPreventAllow, 0, 0, 0, 0x03, 0x07},
			prepare: prepareNothing, start: startPreventAllow, unreserved: func(t *Task) bool { return t.CDB[4]&3 == 0 }},
		plain(opReadCapacity10, "READ CAPACITY(10)", medium|persistFree|anyState,
			[]byte{opReadCapacity10, 0, 0xff, 0xff, 0xff, 0xff, 0, 0, 0x01, 0x07}, prepareReadCapacity10, startReadCapacity10),
		{op: opServiceIn16, action: saReadCapacity16, name: "READ CAPACITY(16)", traits: medium | persistFree | anyState,
			usage:   []byte{opServiceIn16, saReadCapacity16, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01, 0x07},
			prepare: allocation4(10), start: startReadCapacity16},
		{op: opMaintenanceIn, action: saReportOpcodes, name: "REPORT SUPPORTED OPERATION CODES", traits: persistFree | anyState,
			usage:   []byte{opMaintenanceIn, saReportOpcodes, 0x87, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0x07},
			prepare: allocation4(6), start: startReportOpcodes},
		{op: opMaintenanceIn, action: saReportTMF, name: "REPORT SUPPORTED TASK MANAGEMENT FUNCTIONS", traits: persistFree | anyState,
			usage:   []byte{opMaintenanceIn, saReportTMF, 0x80, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0, 0x07},
			prepare: allocation4(6), start: startReportTMF},
		plain(opReadDefects10, "READ DEFECT DATA(10)", medium|reserveRead,
			[]byte{opReadDefects10, 0, 0x1f, 0, 0, 0, 0, 0xff, 0xff, 0x07}, prepareAllocation(7), startReadDefects10),
		plain(opReadDefects12, "READ DEFECT DATA(12)", medium|reserveRead,
			[]byte{opReadDefects12, 0x1f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0x07}, allocation4(6), startReadDefects12),
	}
}

// maxReply is the most data-in of a command that describes the device.
const maxReply = 64 << 10

func prepareNothing(*Task) {}

// startRequestSense returns the sense data that another command would fail with: a unit attention,
// or the state of a medium that is being sanitized, could not be sanitized, or is ejected. If there
// is none it returns NO SENSE.
func startRequestSense(t *Task) bool {
	s, flags := sense{field: -1}, t.lu.flags.Load()
	if c, ok := t.nexus.takeAttention(); ok {
		s = attentionSense(c)
	} else {
		switch {
		case flags&sanitizing != 0:
			s = t.lu.sanitizingSense()
		case flags&sanitizeFailed != 0:
			s.key, s.code = keyMedium, ascSanitizeFailed
		case flags&ejected != 0:
			s.key, s.code = keyNotReady, ascNoMedium
		}
	}
	t.reply(s.append(nil, t.CDB[1]&1 != 0), int(t.CDB[4]))
	return true
}

func startReportLUNs(t *Task) bool {
	replyLUNs(t, t.nexus.luns()...)
	return true
}

// replyLUNs lists the LUNs. The target has no well-known logical units.
func replyLUNs(t *Task, luns ...uint64) {
	switch t.CDB[2] {
	case 0x00, 0x02:
	case 0x01:
		luns = nil
	default:
		t.badField(2)
		return
	}
	b := make([]byte, 8, 8+8*len(luns))
	binary.BigEndian.PutUint32(b, uint32(8*len(luns)))
	for _, l := range luns {
		b = binary.BigEndian.AppendUint64(b, l)
	}
	t.reply(b, int(min(t.u32(6), maxReply)))
}

func prepareReadCapacity10(t *Task) {
	if t.u32(2) != 0 && t.CDB[8]&1 == 0 {
		t.badField(2)
		return
	}
	t.wantIn(8)
}

func startReadCapacity10(t *Task) bool {
	var b [8]byte
	binary.BigEndian.PutUint32(b[:], uint32(min(t.lu.capacity()-1, 1<<32-1)))
	binary.BigEndian.PutUint32(b[4:], uint32(t.lu.blockSize))
	t.reply(b[:], len(b))
	return true
}

func startReadCapacity16(t *Task) bool {
	var b [32]byte
	binary.BigEndian.PutUint64(b[:], t.lu.capacity()-1)
	binary.BigEndian.PutUint32(b[8:], uint32(t.lu.blockSize))
	b[13] = t.lu.exponent
	b[14] = 0xc0 // LBPME, LBPRZ
	t.reply(b[:], int(min(t.u32(10), maxReply)))
	return true
}

// startReadDefects10 returns empty defect lists, in the format that the initiator asks for.
func startReadDefects10(t *Task) bool {
	t.reply([]byte{0, t.CDB[2] & 0x1f, 0, 0}, t.u16(7))
	return true
}

func startReadDefects12(t *Task) bool {
	t.reply([]byte{0, t.CDB[1] & 0x1f, 0, 0, 0, 0, 0, 0}, int(min(t.u32(6), maxReply)))
	return true
}

// startReportTMF reports the task management functions that the iSCSI target implements: ABORT
// TASK, ABORT TASK SET, CLEAR TASK SET, LOGICAL UNIT RESET and TARGET RESET.
func startReportTMF(t *Task) bool {
	b := []byte{0xda, 0, 0, 0}
	if t.CDB[2]&0x80 != 0 { // REPD: the extended format, without time-outs
		b = append(b, make([]byte, 12)...)
		b[3] = 12
	}
	t.reply(b, int(min(t.u32(6), maxReply)))
	return true
}

// noLUReply is room for the answer of a LUN that has no logical unit, and for padding.
const noLUReply = 256

// NoLU executes a command sent to a LUN that has no logical unit, and allocates t.Buf for the
// answer. lun0 says that it is LUN 0, from which initiators find the others. luns are the LUNs that
// exist.
func NoLU(t *Task, lun0 bool, luns ...uint64) {
	t.cmd, _ = find(&t.CDB)
	if t.cmd == nil || t.CDBLen < len(t.cmd.usage) {
		t.cmd = nil
		t.fail(keyIllegal, ascNoLU)
		return
	}
	op := t.cmd.op
	t.cmd = nil
	switch op {
	case opInquiry, opReportLUNs, opRequestSense:
		t.Buf = make([]byte, noLUReply+8*len(luns))
	}
	switch op {
	case opInquiry:
		t.noDevice(lun0)
	case opReportLUNs:
		replyLUNs(t, luns...)
	case opRequestSense:
		s := sense{key: keyIllegal, code: ascNoLU, field: -1}
		t.reply(s.append(nil, t.CDB[1]&1 != 0), int(t.CDB[4]))
	default:
		t.fail(keyIllegal, ascNoLU)
	}
}

// replacement has the unit attentions that tell an initiator, one command after the other, that its
// LUN is now another logical unit.
var replacement = [...]code{ascLUNsChanged, ascInquiryChanged}

// ToldByList is how many of these become unnecessary with REPORT LUNS.
const ToldByList = 1

// Replaced executes a command of an initiator that has not noticed that its LUN is now another
// logical unit. The initiator gets the unit attentions of replacement first, and then the answers
// of a LUN without a logical unit. told counts the unit attentions that it has got.
func Replaced(t *Task, told *int, lun0 bool, luns ...uint64) {
	if cmd, _ := find(&t.CDB); *told < len(replacement) && (cmd == nil || cmd.traits&anyTime == 0) {
		t.Status, t.sense, t.InLen = CheckCondition, attentionSense(replacement[*told]), 0
		*told++
		return
	}
	NoLU(t, lun0, luns...)
}

// ReportsLUNs reports whether a command lists the LUNs. The initiator then needs no unit attention
// about changed LUNs.
func ReportsLUNs(cdb []byte) bool { return cdb[0] == opReportLUNs && cdb[2] != 1 }

// Probes reports whether a command is a standard INQUIRY: the first one that an initiator sends to
// a disk that it does not know.
func Probes(cdb []byte) bool { return cdb[0] == opInquiry && cdb[1]&1 == 0 }

// Writes reports whether a command changes the medium.
func Writes(cdb []byte) bool {
	cmd, _ := find((*[16]byte)(cdb))
	return cmd != nil && cmd.traits&writes != 0
}

// IsIO reports whether a command reads, writes or flushes blocks, or asks which are allocated.
func IsIO(cdb []byte) bool {
	cmd, _ := find((*[16]byte)(cdb))
	return cmd != nil && (cmd.class != iometrics.Other || cmd.traits&writes != 0 || cmd.op == opServiceIn16 && cmd.action == saGetLBAStatus)
}

func (t *Task) noDevice(lun0 bool) {
	if t.CDB[1]&3 != 0 || t.CDB[2] != 0 {
		t.badField(2)
		return
	}
	kind := byte(typeNotSupported)
	if lun0 {
		kind = typeNotConnected
	}
	t.reply(standardInquiry(kind, false), t.u16(3))
}
