package iscsi

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"pstorage/internal/retry"
	"pstorage/target/internal/san"
)

// nopOut answers a ping with the ping's data, unless too many replies wait to be read. A NOP-Out
// without a task tag answers a ping of the target.
func (s *session) nopOut(p pdu) error {
	take, err := s.sequenced(p.header)
	if err != nil || !take || p.tag() == reservedTag {
		return err
	}
	if !s.echo(p) {
		s.reject(p, rejectImmediate)
	}
	return nil
}

func (s *session) echo(p pdu) bool {
	data := p.data[:min(len(p.data), s.params.maxSend)]
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.chargeOverflow(int64(len(data))) {
		return false
	}
	c := s.control(opNopIn)
	c.overflowHeld = int64(len(data))
	h := c.head()
	copyLUN(h, p.lun())
	h.put(16, p.tag())
	h.put(20, reservedTag)
	c.setData(data)
	s.send(c)
	return true
}

func copyLUN(h header, lun uint64) { binary.BigEndian.PutUint64(h[8:], lun) }

// reject answers a PDU that cannot be handled. The Reject PDU carries the header of that PDU.
func (s *session) reject(p pdu, reason byte) {
	s.srv.metrics.rejects.Inc()
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.control(opReject)
	c.hdr[2] = reason
	c.head().put(16, reservedTag)
	c.setData(p.header)
	s.send(c)
}

// Reasons and responses of a logout (RFC 7143, 11.14 and 11.15).
const (
	logoutSession    = 0
	logoutConnection = 1

	logoutDone       = 0
	logoutNoCID      = 1
	logoutNoRecovery = 2
)

// logout ends the session. It ends the session's tasks first, so that none of them has an effect
// after the answer.
func (s *session) logout(p pdu) error {
	take, err := s.sequenced(p.header)
	if err != nil || !take {
		return err
	}
	tag := p.tag()
	cid := binary.BigEndian.Uint16(p.header[20:])
	switch reason := p.header[1] & 0x7f; {
	case reason == logoutConnection && cid != s.cid:
		s.logoutDone(tag, logoutNoCID, false)
	case reason > logoutConnection:
		s.logoutDone(tag, logoutNoRecovery, false)
	default:
		s.leaving = true
		retry.Wait(s.endClaims(true), claimTimeout) // the next login must not find them
		s.abortAll(func() { s.logoutDone(tag, logoutDone, true) })
	}
	return nil
}

func (s *session) logoutDone(tag uint32, response byte, last bool) {
	s.mu.Lock()
	c := s.control(opLogoutReply)
	c.hdr[2] = response
	c.head().put(16, tag)
	c.last = last
	s.send(c)
	s.mu.Unlock()
	s.flush()
}

// textTimeout limits the listing of targets.
const textTimeout = 5 * time.Second

// textTag marks a text reply that continues. There is one at a time.
const textTag = 1

// text answers a text request. After the login, SendTargets is the only key to ask for.
func (s *session) text(p pdu) error {
	take, err := s.sequenced(p.header)
	if err != nil || !take {
		return err
	}
	switch {
	case s.answersText(): // an initiator must wait for the answer before it asks again (RFC 7143, 11.10), and lists are long
		s.reject(p, rejectProtocol)
	case p.header[1]&flagContinue != 0: // no supported request is that long
		s.reject(p, rejectInvalidField)
	case p.u32(20) == textTag && len(p.data) == 0 && len(s.textRest) > 0:
		s.textReply(p)
	case p.u32(20) != reservedTag:
		s.reject(p, rejectInvalidField)
	default:
		pairs, err := parseText(p.data)
		if err != nil || repeats(pairs) {
			s.reject(p, rejectProtocol)
			return nil
		}
		if !s.keepText(s.textAnswer(pairs)) {
			s.reject(p, rejectImmediate)
			return nil
		}
		s.textReply(p)
	}
	return nil
}

// keepText stores a text reply until it is sent, in the place of the last one. It returns false if
// too many replies wait to be read.
func (s *session) keepText(b []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseOverflow(s.textOverflow)
	s.textRest, s.textOverflow = nil, 0
	n := 2 * int64(len(b)) // textReply sends copies
	if !s.chargeOverflow(n) {
		return false
	}
	s.textRest, s.textOverflow = b, n
	return true
}

// answersText reports whether the answer to a text request still waits to be sent.
func (s *session) answersText() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.textPending
}

// textReply sends as much of the answer as the initiator takes in one PDU.
func (s *session) textReply(p pdu) {
	n := min(len(s.textRest), s.params.maxSend)
	part := s.textRest[:n]
	s.textRest = s.textRest[n:]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.textPending = true
	c := s.control(opTextReply)
	if len(s.textRest) == 0 { // everything is in the outbox
		c.overflowHeld, s.textOverflow = s.textOverflow, 0
	}
	h := c.head()
	h.put(16, p.tag())
	h.put(20, reservedTag)
	if len(s.textRest) > 0 {
		c.hdr[1] = flagContinue
		h.put(20, textTag)
	}
	c.setData(part)
	s.send(c)
}

func (s *session) textAnswer(pairs []pair) (b []byte) {
	late := s.params // in this phase, only the length of data segments can still change (RFC 7143, 13.12)
	for _, p := range pairs {
		if p.key == "SendTargets" {
			b = s.sendTargets(b, p.value)
			continue
		}
		if answer := late.negotiate(p.key, p.value); answer != "" {
			b = appendPair(b, p.key, answerLate(answer))
		}
	}
	late.settle()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.params.maxSend = late.maxSend
	return b
}

// answerLate rejects operational keys: they are not negotiated again in the full feature phase.
func answerLate(answer string) string {
	if answer == notUnderstood {
		return answer
	}
	return reject
}

// sendTargets lists the targets that the initiator may log in to: all of them, the one that it
// names or, with an empty value, the session's own.
func (s *session) sendTargets(b []byte, value string) []byte {
	if value == "" && s.target != nil {
		value = s.target.name
	}
	ctx, cancel := context.WithTimeout(s.srv.ctx, textTimeout)
	defer cancel()
	if value == "All" && s.target != nil || value != "All" && !isName(value) {
		return appendPair(b, "SendTargets", reject)
	}
	list, err := s.srv.cfg.Targets.List(ctx)
	if err != nil {
		s.log.Warn("cannot list targets", "err", err)
		return appendPair(b, "SendTargets", reject)
	}
	for i := range list {
		if t := &list[i]; (value == "All" && !t.Unlisted || strings.EqualFold(value, t.Name) || strings.EqualFold(value, t.Spelled())) && s.visible(t) {
			b = s.appendTarget(b, t)
		}
	}
	return b
}

// isName reports whether s has the form of an iSCSI name (RFC 7143, 4.2.7).
func isName(s string) bool {
	if len(s) < 4 || !san.ValidName(s) {
		return false
	}
	switch strings.ToLower(s[:4]) {
	case "iqn.", "eui.", "naa.":
		return true
	}
	return false
}

// visible reports whether the initiator may log in to a target at the address of this connection,
// given how it has authenticated itself.
func (s *session) visible(t *TargetInfo) bool {
	if s.target != nil && s.target.name == t.Name {
		return true
	}
	if _, here := t.GroupAt(s.conn.LocalAddr()); !here || !t.Allows(s.who.Name) {
		return false
	}
	_, known := t.SecretOf(s.who.Name, s.who.User)
	return known || !t.RequiresAuthentication(s.who.Name)
}

// stripZone removes the interface from a link-local address: it is an interface of this host, and
// initiators have others.
func stripZone(address string) string {
	if a, err := netip.ParseAddrPort(address); err == nil && a.Addr().Zone() != "" {
		return netip.AddrPortFrom(a.Addr().WithZone(""), a.Port()).String()
	}
	return address
}

// appendTarget names a target and its addresses: its portals or, if it has none of its own, the
// address that the initiator has connected to.
func (s *session) appendTarget(b []byte, t *TargetInfo) []byte {
	b = appendPair(b, "TargetName", t.Spelled())
	local := stripZone(s.conn.LocalAddr().String())
	if len(t.Portals) == 0 {
		return appendPair(b, "TargetAddress", local+",1")
	}
	_, port, _ := net.SplitHostPort(local)
	for _, p := range t.Portals {
		if p.Absent {
			continue
		}
		address := p.Address
		if _, _, err := net.SplitHostPort(address); err != nil {
			address = net.JoinHostPort(address, port)
		}
		b = appendPair(b, "TargetAddress", fmt.Sprintf("%s,%d", address, p.Tag()))
	}
	return b
}
