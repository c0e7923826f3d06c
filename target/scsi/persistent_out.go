package scsi

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"sync/atomic"
)

// Flags of the parameter list: byte 20, or 17 of REGISTER AND MOVE.
const (
	flagSpecPorts  = 0x08
	flagAllPorts   = 0x04
	flagUnregister = 0x02 // REGISTER AND MOVE
	flagAPTPL      = 0x01
)

// apply computes the change in c.next, or fails the task.
func (c *reservationChange) apply(p *reservations) {
	t := c.t
	mine := p.find(c.me)
	switch action := t.cmd.action; {
	case p.broken != nil:
		t.fail(keyNotReady, ascBecomingReady)
	case !c.onlyReleases() && t.lu.refusesReservations():
		t.fail(keyIllegal, ascInvalidOpcode)
	case action == prRegister || action == prRegisterIgnore:
		c.register(p, mine, action == prRegisterIgnore)
	case mine < 0 || p.state.Registrations[mine].Key != c.key:
		t.Status = ReservationConflict
	case action == prRegisterMove:
		c.move(p, mine)
	case action == prReserve:
		c.reserve(p)
	case action == prRelease:
		c.release(p)
	case action == prClear:
		c.clear()
	default:
		c.preempt(p, action == prPreemptAbort)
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
	c.next.Generation++
	c.next.Persist = flags&flagAPTPL != 0
	if c.action != 0 {
		c.registerAll(flags)
		return
	}
	for _, id := range ended {
		c.unregister(p, id)
	}
}

// ports returns the target ports that a registration concerns: the one through which the command
// came or, with ALL_TG_PT, all of them.
func (c *reservationChange) ports(flags byte) []uint16 {
	if flags&flagAllPorts == 0 {
		return []uint16{c.me.port}
	}
	var all []uint16
	for _, g := range c.t.nexus.groups().Groups() {
		all = append(all, g.Tag)
	}
	return all
}

// ended returns the registrations that a service action reservation key of 0 ends: those of the
// asking initiator port that have the command's reservation key.
func (c *reservationChange) ended(flags byte, ignore bool) (list []nexusID) {
	for _, port := range c.ports(flags) {
		id := nexusID{c.me.initiator, port}
		if i := c.next.find(id); i >= 0 && (ignore || c.next.Registrations[i].Key == c.key) {
			list = append(list, id)
		}
	}
	return list
}

// registerAll gives the key to the asking initiator port and to those that the TransportIDs name,
// through one target port or all of them.
func (c *reservationChange) registerAll(flags byte) {
	initiators := []string{c.me.initiator}
	if flags&flagSpecPorts != 0 {
		if c.next.find(c.me) >= 0 { // SPEC_I_PT is only for a nexus that is not registered (SPC-4, 6.16.3)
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
			c.put(nexusID{i, port})
		}
	}
}

// put registers one nexus with the key.
func (c *reservationChange) put(id nexusID) {
	switch i := c.next.find(id); {
	case i >= 0:
		c.next.Registrations[i].Key = c.action
	case len(c.next.Registrations) >= maxRegistrations:
		c.t.fail(keyIllegal, ascNoResources)
	default:
		c.next.Registrations = append(c.next.Registrations, Registration{id.initiator, id.port, c.action})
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
	to := nexusID{name, port}
	switch {
	case allRegistrants(p.state.Type), !p.holds(c.me):
		t.Status = ReservationConflict
	case int64(binary.BigEndian.Uint32(t.Buf[20:])) != int64(len(list)):
		t.fail(keyIllegal, ascParameterListLength)
	case flags&flagAPTPL != 0 && !p.store.Durable():
		t.badParam(17)
	case c.action == 0:
		t.badParam(8)
	case !slices.ContainsFunc(t.nexus.groups().Groups(), func(g PortGroup) bool { return g.Tag == port }):
		t.badParam(18)
	case size == 0 || size != len(list) || to == c.me:
		t.badParam(reserveList)
	default:
		c.next.Generation++
		c.next.Persist = flags&flagAPTPL != 0
		if flags&flagUnregister != 0 {
			c.next.Registrations = slices.Delete(c.next.Registrations, mine, mine+1)
		}
		c.put(to)
		c.next.hold(p.state.Type, to)
	}
}

// unregister removes the registration of a nexus. A reservation that no other nexus holds ends with
// it.
func (c *reservationChange) unregister(p *reservations, id nexusID) {
	held := p.holds(id)
	i := c.next.find(id)
	c.next.Registrations = slices.Delete(c.next.Registrations, i, i+1)
	if !held || allRegistrants(c.next.Type) && len(c.next.Registrations) > 0 {
		return
	}
	if c.next.Type >= writeExclusiveRegistrants {
		c.tell(ascReservationsReleased)
	}
	c.next.hold(0, nexusID{})
}

// tell establishes a unit attention for the nexuses that remain registered.
func (c *reservationChange) tell(a code) {
	for _, r := range c.next.Registrations {
		c.attention[r.id()] = a
	}
}

func (c *reservationChange) scope() bool {
	if c.t.CDB[2]&0xf0 != 0 || !validType(c.kind) {
		c.t.badField(2)
		return false
	}
	return true
}

func (c *reservationChange) reserve(p *reservations) {
	switch {
	case !c.scope():
	case p.state.Type == 0:
		c.next.hold(c.kind, c.me)
	case !p.holds(c.me) || p.state.Type != c.kind:
		c.t.Status = ReservationConflict
	}
}

func (c *reservationChange) release(p *reservations) {
	switch {
	case !c.scope(), !p.holds(c.me):
		return
	case p.state.Type != c.kind:
		c.t.fail(keyIllegal, ascInvalidRelease)
		return
	}
	if c.kind >= writeExclusiveRegistrants {
		c.tell(ascReservationsReleased)
	}
	c.next.hold(0, nexusID{})
}

func (c *reservationChange) clear() {
	c.tell(ascReservationsPreempted)
	c.next.Registrations = nil
	c.next.hold(0, nexusID{})
	c.next.Generation++
}

// preempt removes the registrations that have a key. If the holder of the reservation was one of
// them, the asking nexus takes the reservation (SPC-4, 5.12.11.2.6).
func (c *reservationChange) preempt(p *reservations, abort bool) {
	everyone := allRegistrants(p.state.Type) && c.action == 0
	takes := everyone || p.state.Type != 0 && !allRegistrants(p.state.Type) && c.action == p.reservationKey()
	if takes && !c.scope() { // otherwise the scope and the type are ignored
		return
	}
	if c.action == 0 && !everyone {
		c.t.badParam(8)
		return
	}
	removed := c.removeKeys(everyone, takes)
	if len(removed) == 0 && !takes {
		c.t.Status = ReservationConflict
		return
	}
	if takes {
		if p.state.Type != c.kind {
			c.tell(ascReservationsReleased)
		}
		c.next.hold(c.kind, c.me)
	}
	for _, r := range removed {
		c.attention[r.id()] = ascRegistrationsPreempt
		if abort {
			c.abort = append(c.abort, r)
		}
	}
	c.next.Generation++
	c.dropOrphan()
}

// removeKeys removes the preempted registrations. The asking nexus keeps its own if it takes the
// reservation.
func (c *reservationChange) removeKeys(everyone, takes bool) (removed []Registration) {
	c.next.Registrations = slices.DeleteFunc(c.next.Registrations, func(r Registration) bool {
		out := (everyone || r.Key == c.action) && !(takes && r.id() == c.me)
		if out {
			removed = append(removed, r)
		}
		return out
	})
	return removed
}

// dropOrphan ends a reservation that has no holder any more.
func (c *reservationChange) dropOrphan() {
	if allRegistrants(c.next.Type) && len(c.next.Registrations) == 0 {
		c.next.hold(0, nexusID{})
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
