package meta

import (
	"bytes"

	"pstorage/meta/fsm"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/monitoring/events"
)

func changePeerEvent(s *Server, in *mirrorpb.PeerChange) (e events.Event) {
	_ = s.View(func(v *fsm.View) error { e = peerEvent(v, in); return nil }) // without a state, the request fails
	return e
}

// changeMirrorEvent omits the steps of routine replication.
func changeMirrorEvent(s *Server, in *mirrorpb.Change) (e events.Event) {
	_ = s.View(func(v *fsm.View) error { e = mirrorStepEvent(v.Mirror(in.Mirror), in); return nil })
	return e
}

func peerEvent(v *fsm.View, in *mirrorpb.PeerChange) (none events.Event) {
	switch step := in.Step.(type) {
	case *mirrorpb.PeerChange_Add_:
		if p := step.Add.GetPeer(); len(p.GetSecretHash()) > 0 {
			return event("mirror-peer-changed", "a pairing token was issued for peer "+p.Name)
		}
	case *mirrorpb.PeerChange_Accept_:
		for _, p := range v.MirrorPeers() {
			if bytes.Equal(p.Id, step.Accept.GetId()) && !p.Paired {
				return event("mirror-peer-changed", "peer "+p.Name+" was paired")
			}
		}
	case *mirrorpb.PeerChange_Set_:
		return event("mirror-peer-changed", "the addresses of peer "+step.Set.GetName()+" were changed")
	case *mirrorpb.PeerChange_Remove_:
		return event("mirror-peer-changed", "peer "+step.Remove.GetName()+" was unpaired")
	}
	return none
}

// mirrorStepEvent describes a step, given the mirror before it, which is nil if it is new.
func mirrorStepEvent(m *mirrorpb.Mirror, in *mirrorpb.Change) (none events.Event) {
	switch step := in.Step.(type) {
	case *mirrorpb.Change_Create_:
		return event("mirror-changed", "{was|were} created for peer "+step.Create.GetPeer(), step.Create.GetName())
	case *mirrorpb.Change_Set, *mirrorpb.Change_AcceptUnmirrored:
		return event("mirror-changed", "{was|were} reconfigured", m.GetName())
	case *mirrorpb.Change_Remove:
		return event("mirror-changed", "{was|were} removed", m.GetName())
	case *mirrorpb.Change_Clone_:
		return event("mirror-changed", "{was|were} cloned into "+named(step.Clone.GetDirectory())[0], m.GetName())
	case *mirrorpb.Change_Demote:
		return event("mirror-role-changed", "{was|were} demoted", m.GetName())
	case *mirrorpb.Change_Promote_:
		return event("mirror-role-changed", either(step.Promote.GetForce(), "{was|were} forcibly promoted", "{was|were} promoted"), m.GetName())
	case *mirrorpb.Change_Consent:
		return event("mirror-role-changed", "{was|were} marked for resynchronization from the peer", m.GetName())
	case *mirrorpb.Change_Begin:
		switch {
		case m == nil:
			return event("mirror-changed", "{was|were} created by its peer", step.Begin.GetName())
		case m.Role == mirrorpb.Role_DEMOTED:
			kept := either(m.Summary().Equals(step.Begin.GetBase()), "", ". Unreplicated writes are kept in snapshots or a directory named diverged-*")
			return event("mirror-role-changed", "{is|are} now secondary"+kept, m.Name)
		}
	}
	return none
}
