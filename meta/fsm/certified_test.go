package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm/fsmpb"
)

// wrapMessage makes an entry's command of one of its messages.
func wrapMessage(c any) *fsmpb.Command {
	command, message := &fsmpb.Command{}, c.(proto.Message).ProtoReflect()
	fields := command.ProtoReflect().Descriptor().Oneofs().Get(0).Fields()
	for i := range fields.Len() {
		if fields.Get(i).Message() == message.Descriptor() {
			command.ProtoReflect().Set(fields.Get(i), protoreflect.ValueOfMessage(message))
			return command
		}
	}
	panic(fmt.Sprintf("%T is no command", c))
}

// nodeID is the id of the nth node of a test.
func nodeID(n int) []byte { return binary.BigEndian.AppendUint64(make([]byte, 8), uint64(n)+1) }

func admit(n int, now int64) *fsmpb.AdmitNode {
	return &fsmpb.AdmitNode{Node: &fsmpb.CertifiedNode{Id: nodeID(n), Machine: "m", Roles: "client"}, Now: now}
}

func withAuthority(t *testing.T) *bench {
	b := newBench(t)
	b.level(t, trustLevel)
	b.refused(t, &fsmpb.SetProtection{Mode: proto.Uint32(ModeBoth)}, ErrNoAuthority)
	b.refused(t, &fsmpb.SetAuthority{}, ErrInvalid)
	mustDo(t, b, &fsmpb.SetAuthority{Authority: &fsmpb.Authority{Certificate: []byte("c"), Sealed: []byte("s")}})
	return b
}

func (b *bench) protects() (p *fsmpb.Protection) {
	_ = b.View(func(v *View) error { p = v.Protection(); return nil })
	return p
}

func TestTheFirstAuthorityCounts(t *testing.T) {
	b := withAuthority(t)
	mustDo(t, b, &fsmpb.SetAuthority{Authority: &fsmpb.Authority{Certificate: []byte("other"), Sealed: []byte("s")}})
	if p := b.protects(); string(p.Authority.Certificate) != "c" || p.Revision != 1 {
		t.Errorf("%v", p)
	}
	mustDo(t, b, &fsmpb.SetProtection{Mode: proto.Uint32(ModeClosed)})
	mustDo(t, b, &fsmpb.SetProtection{Crc: new(true)})
	b.refused(t, &fsmpb.SetProtection{Mode: proto.Uint32(ModeClosed + 1)}, ErrInvalid)
	if p := b.protects(); p.Mode != ModeClosed || !p.Crc || p.Revision != 3 {
		t.Errorf("%v", p)
	}
}

// A token admits one machine, and is not lost by one that is refused.
func TestATokenIsUsedUpWithWhomItAdmits(t *testing.T) {
	b := withAuthority(t)
	id, hash := []byte("12345678"), bytes.Repeat([]byte{7}, hashSize)
	token := &fsmpb.JoinToken{Id: id, Hash: hash, Roles: "client", Expires: 100}
	b.refused(t, &fsmpb.AddToken{Token: token, Now: 100}, ErrInvalid)
	mustDo(t, b, &fsmpb.AddToken{Token: token, Now: 1})
	by := func(change func(*fsmpb.AdmitNode)) *fsmpb.AdmitNode {
		c := admit(0, 50)
		c.Token, c.TokenHash = id, hash
		change(c)
		return c
	}
	for name, change := range map[string]func(*fsmpb.AdmitNode){
		"another secret": func(c *fsmpb.AdmitNode) { c.TokenHash = bytes.Repeat([]byte{8}, hashSize) },
		"another token":  func(c *fsmpb.AdmitNode) { c.Token = []byte("87654321") },
		"too late":       func(c *fsmpb.AdmitNode) { c.Now = 100 },
		"more rights":    func(c *fsmpb.AdmitNode) { c.Node.Roles = "admin" },
	} {
		t.Log(name)
		b.refused(t, by(change), ErrToken)
	}
	mustDo(t, b, by(func(*fsmpb.AdmitNode) {}))
	b.refused(t, by(func(c *fsmpb.AdmitNode) { c.Node.Id = nodeID(1) }), ErrToken)
	b.check(t)
}

func TestARevokedNodeGetsNoOtherCertificate(t *testing.T) {
	b := withAuthority(t)
	renewal := func(n int, now int64) *fsmpb.AdmitNode {
		c := admit(n, now)
		c.Renewal = true
		return c
	}
	b.refused(t, renewal(0, 1), ErrUnknownNode)
	b.refused(t, &fsmpb.RevokeNode{Id: nodeID(0)}, ErrUnknownNode)
	mustDo(t, b, admit(0, 1))
	b.refused(t, admit(0, 2), ErrExists)
	mustDo(t, b, renewal(0, 2))
	mustDo(t, b, &fsmpb.RevokeNode{Id: nodeID(0), Now: 3})
	mustDo(t, b, &fsmpb.RevokeNode{Id: nodeID(0), Now: 4})
	b.refused(t, renewal(0, 5), ErrRevoked)
	if p := b.protects(); p.Revision != 2 {
		t.Errorf("revision %d after an authority and one revocation", p.Revision)
	}
	_ = b.View(func(v *View) error {
		if n := v.CertifiedNode(nodeID(0)); n.Joined != 1 || n.Issued != 2 || n.Revoked != 3 {
			t.Errorf("%v", n)
		}
		return nil
	})
}

func TestAChunkServerBelongsToOneNode(t *testing.T) {
	b := withAuthority(t)
	s := must[*fsmpb.Server](t, b, &fsmpb.CreateServer{Host: "h"})
	owner := func() (n *fsmpb.CertifiedNode) {
		_ = b.View(func(v *View) error { n = v.Owner(s.Id); return nil })
		return n
	}
	b.refused(t, &fsmpb.BindServer{Id: s.Id, Node: nodeID(0)}, ErrUnknownNode)
	mustDo(t, b, admit(0, 1))
	mustDo(t, b, admit(1, 1))
	b.refused(t, &fsmpb.BindServer{Id: s.Id + 1, Node: nodeID(0)}, ErrUnknownServer)
	mustDo(t, b, &fsmpb.BindServer{Id: s.Id, Node: nodeID(0)})
	b.refused(t, &fsmpb.BindServer{Id: s.Id, Node: nodeID(1)}, ErrConflict)
	if n := owner(); !bytes.Equal(n.GetId(), nodeID(0)) {
		t.Errorf("it belongs to %v", n)
	}
	mustDo(t, b, &fsmpb.RevokeNode{Id: nodeID(0), Now: 2})
	if n := owner(); n != nil {
		t.Errorf("it belongs to %v, which was revoked", n)
	}
	mustDo(t, b, &fsmpb.BindServer{Id: s.Id, Node: nodeID(1), Before: nodeID(0)})
	b.check(t)
}

func TestNodesThatWereRevokedLongAgoMakeRoom(t *testing.T) {
	effort.Sequential(t)
	b := withAuthority(t)
	for i := range firstMaxCertified {
		mustDo(t, b, admit(i, 1))
	}
	mustDo(t, b, &fsmpb.RevokeNode{Id: nodeID(7), Now: 1})
	b.refused(t, admit(firstMaxCertified, 2), ErrInvalid)
	later := 2 + int64(RevokedFor/time.Second)
	mustDo(t, b, admit(firstMaxCertified, later))
	b.refused(t, admit(firstMaxCertified+1, later), ErrInvalid)
	b.check(t)
	mustDo(t, b, member("1", Level))
	mustDo(t, b, &fsmpb.RaiseLevel{Level: manyLevel})
	mustDo(t, b, admit(firstMaxCertified+1, later))
}
