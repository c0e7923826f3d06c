package scsi

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"pstorage/target/internal/reservation"
)

// Flags of the parameter list: byte 20, or 17 of REGISTER AND MOVE.
const (
	flagSpecPorts  = 0x08
	flagAllPorts   = 0x04
	flagUnregister = 0x02 // REGISTER AND MOVE
	flagAPTPL      = 0x01
)

// apply computes the change in c.Next, or fails the task.
func (c *reservationChange) apply(p *reservations) {
	t := c.t
	mine, kind := p.state.Find(c.Me), t.CDB[2] // with a scope, it is no valid type
	switch action := t.cmd.action; {
	case p.broken != nil:
		t.fail(keyNotReady, ascBecomingReady)
	case !c.onlyReleases() && t.lu.refusesReservations():
		t.fail(keyIllegal, ascInvalidOpcode)
	case action == prRegister || action == prRegisterIgnore:
		c.register(p, mine, action == prRegisterIgnore)
	case !c.Next.HasKey(c.Me, c.key):
		t.Status = ReservationConflict
	case action == prRegisterMove:
		c.move(p, mine)
	case action == prReserve:
		c.refuse(c.Reserve(kind))
	case action == prRelease:
		c.refuse(c.Release(kind))
	case action == prClear:
		c.Clear()
	default:
		removed, err := c.Preempt(c.action, kind)
		if c.refuse(err); action == prPreemptAbort {
			c.abort = removed
		}
	}
}

// refuse fails the task unless err is nil.
func (c *reservationChange) refuse(err error) {
	switch t := c.t; {
	case errors.Is(err, reservation.ErrConflict):
		t.Status = ReservationConflict
	case errors.Is(err, reservation.ErrType):
		t.badField(2)
	case errors.Is(err, reservation.ErrOtherType):
		t.fail(keyIllegal, ascInvalidRelease)
	case errors.Is(err, reservation.ErrNoKey):
		t.badParam(8)
	case errors.Is(err, reservation.ErrFull):
		t.fail(keyIllegal, ascNoResources)
	}
}

// onlyReleases reports whether the command promises no exclusion of other initiators.
func (c *reservationChange) onlyReleases() bool {
	action := c.t.cmd.action
	return action == prRelease || action == prClear || (action == prRegister || action == prRegisterIgnore) && c.action == 0
}

func (c *reservationChange) register(p *reservations, mine int, ignore bool) {
	t := c.t
	flags := t.Buf[20]
	ended := c.ended(flags, ignore)
	switch {
	case flags&flagAPTPL != 0 && !p.store.Durable(), ignore && flags&flagSpecPorts != 0:
		t.badParam(20)
		return
	case flags&flagSpecPorts == 0 && len(t.Buf[:t.OutLen]) != reserveList:
		t.fail(keyIllegal, ascParameterListLength)
		return
	case !ignore && (mine < 0 && c.key != 0 || mine >= 0 && p.state.Registrations[mine].Key != c.key):
		t.Status = ReservationConflict
		return
	case c.action == 0 && len(ended) == 0:
		return
	}
	c.Next.Generation++
	c.Next.Persist = flags&flagAPTPL != 0
	if c.action != 0 {
		c.registerAll(flags)
		return
	}
	for _, id := range ended {
		c.Unregister(id)
	}
}

// ports returns the target ports that a registration concerns: the one through which the command
// came or, with ALL_TG_PT, all of them.
func (c *reservationChange) ports(flags byte) []uint16 {
	if flags&flagAllPorts == 0 {
		return []uint16{c.Me.Port}
	}
	var all []uint16
	for _, g := range c.t.nexus.groups().Groups() {
		all = append(all, g.Tag)
	}
	return all
}

// ended returns the registrations that a service action reservation key of 0 ends: those of the
// asking initiator port that have the command's reservation key.
func (c *reservationChange) ended(flags byte, ignore bool) (list []reservation.ID) {
	for _, port := range c.ports(flags) {
		id := reservation.ID{Initiator: c.Me.Initiator, Port: port}
		if i := c.Next.Find(id); i >= 0 && (ignore || c.Next.Registrations[i].Key == c.key) {
			list = append(list, id)
		}
	}
	return list
}

// registerAll gives the key to the asking initiator port and to those that the TransportIDs name,
// through one target port or all of them.
func (c *reservationChange) registerAll(flags byte) {
	initiators := []string{c.Me.Initiator}
	if flags&flagSpecPorts != 0 {
		if c.Next.Find(c.Me) >= 0 { // SPEC_I_PT is only for a nexus that is not registered (SPC-4, 6.16.3)
			c.t.badParam(20)
			return
		}
		named, ok := c.specified()
		if !ok {
			return
		}
		initiators = append(initiators, named...)
	}
	for _, i := range initiators {
		for _, port := range c.ports(flags) {
			c.refuse(c.Register(reservation.ID{Initiator: i, Port: port}, c.action))
		}
	}
}

// specified returns the initiator ports that the TransportIDs name. The length of the TransportIDs
// precedes them.
func (c *reservationChange) specified() (names []string, ok bool) {
	list := c.t.Buf[reserveList:c.t.OutLen]
	if len(list) < 4 || int64(binary.BigEndian.Uint32(list)) != int64(len(list)-4) {
		c.t.fail(keyIllegal, ascParameterListLength)
		return nil, false
	}
	for list = list[4:]; len(list) > 0; {
		name, n := initiatorPort(list)
		if n == 0 {
			c.t.badParam(c.t.OutLen - len(list))
			return nil, false
		}
		names, list = append(names, name), list[n:]
	}
	return names, true
}

// initiatorPort reads the TransportID of an iSCSI initiator port (SPC-4, 7.6.4.6). It returns the
// port's name and the length of the TransportID, which is 0 if it is invalid.
func initiatorPort(b []byte) (name string, size int) {
	if len(b) < 4 || b[0] != 0x45 {
		return "", 0
	}
	size = 4 + int(b[2])<<8 + int(b[3])
	if size > len(b) || size%4 != 0 {
		return "", 0
	}
	text, _, ended := bytes.Cut(b[4:size], []byte{0})
	name = strings.ToLower(string(text)) // this can lengthen it
	if !ended || len(name) > maxPortName || !bytes.Contains(text, []byte(",i,0x")) {
		return "", 0
	}
	return name, size
}

// maxPortName is the length of an iSCSI name of 223 bytes, with ",i,0x" and twelve digits.
const maxPortName = 223 + 17

// move registers another nexus and gives it the reservation (SPC-4, 5.12.8). The parameter list
// differs from that of the other service actions:
//
//	16..17 reserved; unregister, APTPL
//	18..19 relative identifier of the target port
//	20..23 length of the TransportID, which follows
func (c *reservationChange) move(p *reservations, mine int) {
	t := c.t
	list := t.Buf[reserveList:t.OutLen]
	flags, port := t.Buf[17], binary.BigEndian.Uint16(t.Buf[18:])
	name, size := initiatorPort(list)
	to := reservation.ID{Initiator: name, Port: port}
	switch {
	case reservation.AllRegistrants(p.state.Type), !p.state.Holds(c.Me):
		t.Status = ReservationConflict
	case int64(binary.BigEndian.Uint32(t.Buf[20:])) != int64(len(list)):
		t.fail(keyIllegal, ascParameterListLength)
	case flags&flagAPTPL != 0 && !p.store.Durable():
		t.badParam(17)
	case c.action == 0:
		t.badParam(8)
	case !slices.ContainsFunc(t.nexus.groups().Groups(), func(g PortGroup) bool { return g.Tag == port }):
		t.badParam(18)
	case size == 0 || size != len(list) || to == c.Me:
		t.badParam(reserveList)
	default:
		c.Next.Generation++
		c.Next.Persist = flags&flagAPTPL != 0
		if flags&flagUnregister != 0 {
			c.Next.Registrations = slices.Delete(c.Next.Registrations, mine, mine+1)
		}
		c.refuse(c.Register(to, c.action))
		c.Next.Hold(p.state.Type, to)
	}
}

// countdown calls f when done has been called n times.
type countdown struct {
	left atomic.Int64
	f    func()
}

func newCountdown(n int, f func()) *countdown {
	c := &countdown{f: f}
	c.left.Store(int64(n))
	return c
}

func (c *countdown) done() {
	if c.left.Add(-1) == 0 {
		c.f()
	}
}
