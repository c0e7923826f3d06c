package scsi

import (
	"encoding/binary"
	"slices"

	"pstorage/target/internal/iometrics"
)

const (
	flagImmediate    = 0x80
	flagUnrestricted = 0x20 // AUSE: EXIT FAILURE MODE may end a failure
	flagInvert       = 0x80 // in the parameter list
	passesField      = 0x1f

	// overwriteHeader precedes the pattern in the parameter list.
	overwriteHeader = 4
)

// sanitizeCommands leaves out CRYPTOGRAPHIC ERASE, since there is no key to destroy.
func sanitizeCommands() []command {
	usage := func(action byte) []byte {
		return []byte{opSanitize, flagImmediate | flagUnrestricted | action, 0, 0, 0, 0, 0, 0xff, 0xff, 0x07}
	}
	return []command{
		{op: opSanitize, action: saOverwrite, name: "SANITIZE, OVERWRITE", class: iometrics.WriteData, traits: medium | writes | mayBlock,
			usage: usage(saOverwrite), prepare: prepareSanitize, start: startSanitize},
		{op: opSanitize, action: saBlockErase, name: "SANITIZE, BLOCK ERASE", class: iometrics.UnmapData, traits: medium | writes | mayBlock,
			usage: usage(saBlockErase), prepare: prepareSanitize, start: startSanitize},
		{op: opSanitize, action: saExitFailure, name: "SANITIZE, EXIT FAILURE MODE", traits: writes | mayBlock,
			usage: usage(saExitFailure), prepare: prepareSanitize, start: startBlocking},
	}
}

// prepareSanitize refuses all further bits but IMMED and AUSE. Only OVERWRITE has a parameter list,
// with a pattern of at most one block.
func prepareSanitize(t *Task) {
	n, overwrite := t.u16(7), t.CDB[1]&serviceActionField == saOverwrite
	switch {
	case t.CDB[1]&^(flagImmediate|flagUnrestricted|serviceActionField) != 0:
		t.badField(1)
	case overwrite && (n <= overwriteHeader || n > overwriteHeader+t.lu.blockSize), !overwrite && n != 0:
		t.badField(7)
	}
	for i := 2; i < 7; i++ {
		if t.CDB[i] != 0 {
			t.badField(i)
		}
	}
	if !t.failed() {
		t.wantOut(n)
	}
}

// sanitization decodes the operation that the command asks for.
func (t *Task) sanitization() (s Sanitization) {
	s = Sanitization{Action: t.CDB[1] & serviceActionField, Unrestricted: t.CDB[1]&flagUnrestricted != 0, Passes: 1}
	if s.Action != saOverwrite {
		return s
	}
	list := t.Buf[:t.OutLen]
	n := int(binary.BigEndian.Uint16(list[2:]))
	switch {
	case list[0]&^flagInvert == 0, list[0]&^(flagInvert|passesField) != 0: // no pass; a test
		t.badParam(0)
	case list[1] != 0:
		t.badParam(1)
	case n == 0 || n > len(list)-overwriteHeader:
		t.badParam(2)
	default:
		s.Passes, s.Invert = list[0]&passesField, list[0]&flagInvert != 0
		s.Pattern = slices.Clone(list[overwriteHeader : overwriteHeader+n])
	}
	return s
}

// reserveSanitizer sets the flag sanitizing, so that only this task changes the operation's state.
// It fails the task if the flag was set already.
func (t *Task) reserveSanitizer() bool {
	if t.lu.flags.Or(sanitizing)&sanitizing == 0 {
		return true
	}
	t.Status, t.sense = CheckCondition, t.lu.sanitizingSense()
	return false
}

// startSanitize begins the operation, which continues even if the task is aborted. After a failure
// in restricted completion mode, it refuses an operation in unrestricted mode.
func startSanitize(t *Task) bool {
	u := t.lu
	s := t.sanitization()
	if t.failed() || !t.reserveSanitizer() {
		return true
	}
	last := u.kept().Sanitize
	switch {
	case last.Failed && !last.Unrestricted && s.Unrestricted:
		t.badField(1)
	case !u.begin(t, s):
		t.fail(keyNotReady, ascBecomingReady)
	default:
		return false
	}
	u.set(sanitizing, false)
	return true
}

// exitFailure executes EXIT FAILURE MODE: it ends the failure of an operation in unrestricted
// completion mode, if there is one.
func (u *LU) exitFailure(t *Task) {
	if !t.reserveSanitizer() {
		return
	}
	defer u.set(sanitizing, false)
	switch last := u.kept().Sanitize; {
	case !last.Failed:
	case !last.Unrestricted:
		t.badField(1)
	case u.keep(func(s *ReservationState) { s.Sanitize = Sanitization{} }) != nil:
		t.fail(keyNotReady, ascBecomingReady)
	default:
		u.set(sanitizeFailed, false)
	}
}

// sanitizingSense reports that the medium is being sanitized, with the progress.
func (u *LU) sanitizingSense() sense {
	return sense{key: keyNotReady, code: ascSanitizing, field: -1, hasProgress: true, progress: uint16(u.sanitizer.progress.Load())}
}
