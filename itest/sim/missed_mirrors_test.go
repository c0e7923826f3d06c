package sim

import (
	"bytes"
	"fmt"
	"slices"

	"pstorage/blockstore"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// missedTransfers are the missed changes of mirrors. The script plays the peer and the workers.
var missedTransfers = []missedChange{
	{"mirror-sent", "change_mirror mirror.capture mirror.add_tree mirror.confirm", func(s *reviewStage, path string) func() {
		m := s.mirrorOf(s.create(path)).send()
		return func() { m.write(0, 4); m.send().write(2, 4) }
	}},
	{"mirror-begun", "mirror.create", changing(exact, func(v *tracked) { v.s.mirrorOf(v).send().write(2, 4) })},
	{"mirror-demoted", "mirror.demote", func(s *reviewStage, path string) func() {
		m := s.mirrorOf(s.create(path)).send()
		return func() { m.write(0, 4); m.demote().begin().commit() }
	}},
	{"mirror-received", "mirror.begin mirror.checkpoint mirror.commit", receiving(func(m *mirrored) { m.begin().commit().begin().commit() })},
	{"mirror-half-received", "", receiving(func(m *mirrored) { m.begin() })},
	{"mirror-promoted", "mirror.promote", receiving(func(m *mirrored) { m.promote().write(1, 2) })},
	{"mirror-removed", "mirror.remove", receiving(func(m *mirrored) { m.remove().write(1, 2) })},
	{"mirror-cloned", "mirror.clone", receiving(func(m *mirrored) { m.begin().commit().drill().late(exact).write(1, 2) })},
	{"mirror-committed", "", func(s *reviewStage, path string) func() {
		m := s.secondary(path).commit().begin()
		return func() { m.commit().promote().write(1, 2) }
	}},
	{"mirror-discarded", "mirror.discard", func(s *reviewStage, path string) func() {
		m := s.secondary(path).commit().begin()
		return func() { m.promote().write(1, 2) }
	}},
	{"mirror-completed", "", func(s *reviewStage, path string) func() {
		m := s.secondary(path)
		m.reopen = func() { m.remove() } // it has no base to promote
		return func() { m.commit().promote().write(1, 2) }
	}},
	{"mirror-offered", "", func(s *reviewStage, path string) func() {
		return func() { s.secondary(path).commit().late(padded).reopen = nil }
	}},
}

// receiving returns a prepare function for a secondary that has a base.
func receiving(change func(*mirrored)) func(*reviewStage, string) func() {
	return func(s *reviewStage, path string) func() {
		m := s.secondary(path).commit()
		return func() { change(m) }
	}
}

var (
	simPairing     = bytes.Repeat([]byte{1}, mirrorpb.IDSize)
	mirrorSettings = &mirrorpb.Settings{Interval: 24 * 3600}
)

// mirrored is a volume with a mirror of its own.
type mirrored struct {
	*tracked
	id, uuid, base []byte
	baseData       []byte
}

func (s *reviewStage) pair() {
	secret, address := make([]byte, 32), []string{"west:2560"}
	peer := &mirrorpb.Peer{Name: "west", Id: simPairing, Listen: address, Directory: "/", SecretHash: secret, PrivateKey: secret}
	for _, step := range []*mirrorpb.PeerChange{
		{Step: &mirrorpb.PeerChange_Add_{Add: &mirrorpb.PeerChange_Add{Lifetime: 60, Peer: peer}}},
		{Step: &mirrorpb.PeerChange_Accept_{Accept: &mirrorpb.PeerChange_Accept{Id: simPairing, SecretHash: secret, PublicKey: secret, Addresses: address}}},
	} {
		s.did(mirrorpb.NewMirrorsClient(s.admin).ChangePeer(s.ctx, step))
	}
}

func (s *reviewStage) newID() []byte {
	return fmt.Appendf(nil, "%06d-identity-", s.Sim.next(&s.snapshotIDs))
}

// mirrorOf makes a volume the primary of a new mirror.
func (s *reviewStage) mirrorOf(v *tracked) *mirrored {
	m := &mirrored{tracked: v, id: s.newID(), uuid: v.info().Uuid}
	create := &mirrorpb.Change_Create{Name: v.path[1:], Peer: "west", Paths: []string{v.path}, Settings: mirrorSettings, Trees: true}
	m.step(&mirrorpb.Change{Step: &mirrorpb.Change_Create_{Create: create}})
	return m
}

// secondary returns a mirror that is receiving its first point.
func (s *reviewStage) secondary(path string) *mirrored {
	m := &mirrored{tracked: s.track(&tracked{path: path, data: make([]byte, 2*chunkSize)}), id: s.newID(), uuid: s.newID()}
	m.reopen = func() { m.promote() }
	m.begin().write(wholeChunk, 1)
	return m
}

func (m *mirrored) step(c *mirrorpb.Change) *mirrorpb.Mirror {
	c.Mirror = m.id
	status, err := mirrorpb.NewMirrorsClient(m.s.admin).ChangeMirror(m.s.ctx, c)
	if err != nil {
		m.s.need(fmt.Errorf("%s: %T: %w", m.path, c.Step, err))
	}
	return status.Mirror
}

// record returns nil once the mirror is removed.
func (m *mirrored) record() *mirrorpb.Mirror {
	list, err := mirrorpb.NewMirrorsClient(m.s.admin).ListMirrors(m.s.ctx, &mirrorpb.ListMirrorsRequest{Id: m.id})
	if m.s.need(err); len(list.Mirrors) == 0 {
		return nil
	}
	return list.Mirrors[0].Mirror
}

// send takes a point, and records that the peer has it.
func (m *mirrored) send() *mirrored {
	m.base = m.step(&mirrorpb.Change{Revision: m.record().Revision, Step: &mirrorpb.Change_Capture{Capture: &mirrorpb.Change_Empty{}}}).Unsent[0].Id
	m.step(&mirrorpb.Change{Step: &mirrorpb.Change_Confirm{Confirm: m.base}})
	return m
}

func (m *mirrored) demote() *mirrored {
	m.base = m.s.newID()
	m.step(&mirrorpb.Change{Step: &mirrorpb.Change_Demote{Demote: m.base}})
	return m
}

// begin accepts an offer, and receives some of its data.
func (m *mirrored) begin() *mirrored {
	e := &mirrorpb.Entry{Path: m.path, Named: true, Size: uint64(len(m.data)), Uuid: m.uuid, Serial: m.uuid,
		Attributes: &mirrorpb.Attributes{Norm: 2, Min: 1, ChunkSize: chunkSize, FailureDomain: "host"}}
	if m.base != nil {
		e.From = 1
	}
	m.ticket, m.baseData = m.s.newID(), slices.Clone(m.data)
	offer := &mirrorpb.Offer{Name: m.path[1:], Settings: mirrorSettings, Term: 2, Base: m.base, Point: m.ticket,
		Tree: &mirrorpb.Tree{Entries: []*mirrorpb.Entry{e}}}
	m.step(&mirrorpb.Change{Pairing: simPairing, Step: &mirrorpb.Change_Begin{Begin: offer}})
	m.write(0, 4)
	return m
}

// commit receives the rest of the incoming point.
func (m *mirrored) commit() *mirrored {
	m.write(3, 4).use(func(dev *blockstore.Volume) {
		_, epoch, client := dev.Lease()
		done := &mirrorpb.Change_Checkpoint{Point: m.ticket, Epoch: epoch, Client: client[:], Progress: &mirrorpb.Incoming_Progress{Done: true}}
		m.step(&mirrorpb.Change{Pairing: simPairing, Step: &mirrorpb.Change_Checkpoint_{Checkpoint: done}})
	})
	m.step(&mirrorpb.Change{Pairing: simPairing, Step: &mirrorpb.Change_Commit{Commit: m.ticket}})
	m.base, m.ticket = m.ticket, nil
	return m
}

// promote is a forced promotion. It is expected to discard only a point that the script has begun.
func (m *mirrored) promote() *mirrored {
	if m.step(&mirrorpb.Change{Step: &mirrorpb.Change_Promote_{Promote: &mirrorpb.Change_Promote{Force: true}}}).Incoming != nil {
		if m.step(&mirrorpb.Change{Step: &mirrorpb.Change_Discard{Discard: &mirrorpb.Change_Empty{}}}); m.ticket != nil {
			m.data = m.baseData
		}
	}
	m.ticket = nil
	return m
}

func (m *mirrored) remove() *mirrored {
	if m.record() != nil {
		m.step(&mirrorpb.Change{Step: &mirrorpb.Change_Remove{Remove: &mirrorpb.Change_Empty{}}})
	}
	return m
}

// drill clones the base.
func (m *mirrored) drill() *tracked {
	m.s.did(m.s.admin.Create(m.s.ctx, &metapb.CreateRequest{Path: "/drill", Directory: true, Attributes: attributes(2, 1)}))
	m.step(&mirrorpb.Change{Step: &mirrorpb.Change_Clone_{Clone: &mirrorpb.Change_Clone{Directory: "/drill", Nonce: m.s.newID()}}})
	return m.s.track(&tracked{path: "/drill" + m.path, data: slices.Clone(m.data)})
}

func (s *reviewStage) removeMirrors() {
	list, err := mirrorpb.NewMirrorsClient(s.admin).ListMirrors(s.ctx, &mirrorpb.ListMirrorsRequest{})
	s.need(err)
	for _, m := range list.Mirrors {
		(&mirrored{tracked: &tracked{s: s, path: m.Mirror.Name}, id: m.Mirror.Id}).remove()
	}
}
