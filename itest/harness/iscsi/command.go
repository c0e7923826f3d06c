package iscsi

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// Command sends a SCSI command and returns its tag. It sends the data-out that fit into the first
// burst. Receive sends the rest when the target asks for it. room is how much data-in the command
// may return.
func (s *Session) Command(lun int, cdb []byte, out []byte, room int) (tag uint32, err error) {
	h := make([]byte, headerSize)
	h[0], h[1] = 0x01, 0x80
	length := room
	switch {
	case out != nil:
		h[1] |= 0x20
		length = len(out)
	case room > 0:
		h[1] |= 0x40
	}
	s.address(h, lun)
	binary.BigEndian.PutUint32(h[20:], uint32(length))
	copy(h[32:], cdb)
	s.cmdSN++
	if len(out) > firstBurst {
		s.owed[s.tag] = out
		out = out[:firstBurst]
	}
	return s.tag, s.send(h, out)
}

// NextCommandNumber returns the CmdSN for a caller that sends its own PDUs on the connection.
func (s *Session) NextCommandNumber() uint32 { return s.cmdSN }

// address sets the LUN, a new tag and the command number.
func (s *Session) address(h []byte, lun int) {
	s.tag++
	binary.BigEndian.PutUint16(h[8:], uint16(lun))
	binary.BigEndian.PutUint32(h[16:], s.tag)
	binary.BigEndian.PutUint32(h[24:], s.cmdSN)
}

// Task management functions.
const (
	AbortTask    = 1
	AbortTaskSet = 2
	ClearTaskSet = 4
	ResetLUN     = 5
	ResetWarm    = 6 // of the target
	ResetCold    = 7
)

// Manage sends an immediate task management request and returns its tag.
func (s *Session) Manage(function byte, lun int, referenced uint32) (tag uint32, err error) {
	h := make([]byte, headerSize)
	h[0], h[1] = 0x42, 0x80|function
	s.address(h, lun)
	binary.BigEndian.PutUint32(h[20:], referenced)
	return s.tag, s.send(h, nil)
}

// Logout ends the session, and waits for the answer.
func (s *Session) Logout() error {
	h := make([]byte, headerSize)
	h[0], h[1] = 0x46, 0x80
	s.address(h, 0)
	if err := s.send(h, nil); err != nil {
		return err
	}
	for {
		p, err := s.Receive()
		if err != nil {
			return err
		}
		if p.Opcode() == 0x26 {
			return s.Close()
		}
	}
}

// Targets returns the targets and their addresses, in a discovery session.
func (s *Session) Targets() (string, error) {
	h := make([]byte, headerSize)
	h[0], h[1] = 0x44, 0x80
	s.address(h, 0)
	binary.BigEndian.PutUint32(h[20:], reserved)
	if err := s.send(h, []byte("SendTargets=All\x00")); err != nil {
		return "", err
	}
	p, err := s.Receive()
	return string(p.Data), err
}

// Do runs a command and returns its data-in. A status other than GOOD is an error. After a unit
// attention it sends the command again.
func (s *Session) Do(lun int, cdb []byte, out []byte, room int) ([]byte, error) {
	for {
		tag, err := s.Command(lun, cdb, out, room)
		if err != nil {
			return nil, err
		}
		data, last, err := s.await(tag)
		switch {
		case err != nil:
			return nil, err
		case last.Status() == 0:
			return data, nil
		case last.Status() == 2 && len(last.Data) > 4 && last.Data[4]&15 == 6:
			continue
		}
		failed := ErrStatus
		switch last.Status() {
		case statusBusy:
			failed = ErrBusy
		case statusReserved:
			failed = ErrReserved
		}
		return nil, fmt.Errorf("%w: %02x on LUN %d: status %02x, sense % x", failed, cdb[0], lun, last.Status(), last.Data)
	}
}

const (
	statusBusy     = 8
	statusReserved = 0x18
	busyTimeout    = time.Minute
)

// DoWhenReady runs a command, and repeats it while the LUN is busy because its volume is being
// opened.
func (s *Session) DoWhenReady(lun int, cdb []byte, out []byte, room int) ([]byte, error) {
	for limit := time.Now().Add(busyTimeout); ; time.Sleep(100 * time.Millisecond) {
		data, err := s.Do(lun, cdb, out, room)
		if !errors.Is(err, ErrBusy) || time.Now().After(limit) {
			return data, err
		}
	}
}

// await reads PDUs until a command ends.
func (s *Session) await(tag uint32) (data []byte, last PDU, err error) {
	for {
		p, err := s.Receive()
		if err != nil {
			return nil, p, err
		}
		if p.Tag() != tag {
			continue
		}
		if p.Opcode() == 0x25 {
			data = append(data, p.Data...)
		}
		if p.Opcode() == 0x21 || p.Opcode() == 0x25 && p.Header[1]&1 != 0 {
			return data, p, nil
		}
	}
}

// Read16 and Write16 return CDBs.
func Read16(lba uint64, blocks uint32) []byte  { return cdb16(0x88, lba, blocks) }
func Write16(lba uint64, blocks uint32) []byte { return cdb16(0x8a, lba, blocks) }

func cdb16(op byte, lba uint64, blocks uint32) []byte {
	b := make([]byte, 16)
	b[0] = op
	binary.BigEndian.PutUint64(b[2:], lba)
	binary.BigEndian.PutUint32(b[10:], blocks)
	return b
}

// Unmap returns the CDB and the parameter list for one range.
func Unmap(lba uint64, blocks uint32) (cdb, list []byte) {
	list = make([]byte, 24)
	list[1], list[3] = 22, 16
	binary.BigEndian.PutUint64(list[8:], lba)
	binary.BigEndian.PutUint32(list[16:], blocks)
	return []byte{0x42, 0, 0, 0, 0, 0, 0, 0, 24, 0}, list
}

// CompareAndWrite returns the CDB for one block.
func CompareAndWrite(lba uint64) []byte {
	b := cdb16(0x89, lba, 0)
	b[13] = 1
	return b
}

// Actions and a type of persistent reservations.
const (
	ReserveDisk       = 1
	RegisterAndIgnore = 6 // whatever key there is
	WriteExclusive    = 1
)

// ReadReservation returns the CDB of PERSISTENT RESERVE IN for the reservation: its key is in bytes
// 8 to 15 of the answer, its type in byte 21.
func ReadReservation() []byte { return []byte{0x5e, 1, 0, 0, 0, 0, 0, 0, 24, 0} }

// Reserve returns the CDB and the parameter list of PERSISTENT RESERVE OUT.
func Reserve(action, kind byte, key, serviceKey uint64, aptpl bool) (cdb, list []byte) {
	list = make([]byte, 24)
	binary.BigEndian.PutUint64(list, key)
	binary.BigEndian.PutUint64(list[8:], serviceKey)
	if aptpl {
		list[20] = 1
	}
	return []byte{0x5f, action, kind, 0, 0, 0, 0, 0, 24, 0}, list
}
