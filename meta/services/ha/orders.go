package ha

import (
	"maps"
	"slices"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
)

// ordersFor makes the orders for a node. s.mu is held.
func (s *Service) ordersFor(node string) *hapb.Orders {
	out := &hapb.Orders{Joined: s.nodes[node] != nil}
	if !out.Joined {
		return out
	}
	out.Peers, out.ChunkServers = s.peers[node], s.storage.probed
	for _, name := range slices.Sorted(maps.Keys(s.resources)) {
		r := s.resources[name]
		if action, is := s.action(r, node); is {
			o := &hapb.Order{Resource: s.brief(r), Generation: r.Generation, Action: action}
			switch action {
			case hapb.Order_HAND_OVER:
				o.WithinMs = uint32(timeOf(r).Milliseconds())
			case hapb.Order_SERVE:
				o.Clients, o.Probe = s.clientsBefore(r), s.toProbe(r)
			}
			out.Orders = append(out.Orders, o)
		}
	}
	return out
}

// action says what a node is to do about a resource, if anything. s.mu is held.
func (s *Service) action(r *fsmpb.Resource, node string) (a hapb.Order_Action, is bool) {
	m := s.moves[r.Name]
	switch {
	case r.GetSettings().GetStopped():
		return 0, false
	case r.Node != node:
		return hapb.Order_PREPARE, m != nil && m.to == node
	case s.proposed[r.Name]: // the resource may belong to another node by now (R16proof)
		return hapb.Order_STOP, true
	case m != nil && m.phase == handing && m.force:
		return hapb.Order_STOP, true
	case m != nil && m.phase == handing:
		return hapb.Order_HAND_OVER, true
	}
	return hapb.Order_SERVE, true
}

// brief describes a resource as far as a node needs that. s.mu is held.
func (s *Service) brief(r *fsmpb.Resource) *hapb.Resource {
	out := &hapb.Resource{Name: r.Name, Parts: partsOut(r.GetSettings().GetParts()), Node: r.Node, Generation: r.Generation}
	if n := len(r.Events); n > 0 {
		out.Events = s.eventsOut(r.Events[n-1:])
	}
	return out
}

func (s *Service) eventsOut(events []*fsmpb.ResourceEvent) (out []*hapb.Event) {
	for _, e := range events {
		out = append(out, &hapb.Event{TimeUnix: e.Time, From: s.nameOf(e.From), To: s.nameOf(e.To), Why: e.Why, Generation: e.Generation})
	}
	return out
}

func partsOut(parts []*fsmpb.Part) (out []*hapb.Part) {
	for _, p := range parts {
		q := &hapb.Part{}
		switch p.Kind {
		case fsm.VolumePart:
			q.Part = &hapb.Part_Volume{Volume: p.Name}
		case fsm.TargetPart:
			q.Part = &hapb.Part_Target{Target: p.Name}
		case fsm.TargetsAtPart:
			q.Part = &hapb.Part_TargetsAt{TargetsAt: p.Name}
		case fsm.ExportPart:
			q.Part = &hapb.Part_Export{Export: p.Name}
		case fsm.MountPart:
			q.Part = &hapb.Part_Mount{Mount: &hapb.Mount{Volume: p.Name, At: p.At, Type: p.Type, Options: p.Options}}
		case fsm.AddressPart:
			q.Part = &hapb.Part_Address{Address: p.Name}
		case fsm.UnitPart:
			q.Part = &hapb.Part_Unit{Unit: p.Name}
		case fsm.ScriptPart:
			q.Part = &hapb.Part_Script{Script: p.Name}
		}
		out = append(out, q)
	}
	return out
}

func partsIn(parts []*hapb.Part) (out []*fsmpb.Part) {
	for _, p := range parts {
		q := &fsmpb.Part{} // of kind 0, which is refused, if this version does not know it
		switch p := p.GetPart().(type) {
		case *hapb.Part_Volume:
			q.Kind, q.Name = fsm.VolumePart, p.Volume
		case *hapb.Part_Target:
			q.Kind, q.Name = fsm.TargetPart, p.Target
		case *hapb.Part_Export:
			q.Kind, q.Name = fsm.ExportPart, p.Export
		case *hapb.Part_Mount:
			q = &fsmpb.Part{Kind: fsm.MountPart, Name: p.Mount.GetVolume(), At: p.Mount.GetAt(), Type: p.Mount.GetType(), Options: p.Mount.GetOptions()}
		case *hapb.Part_Address:
			q.Kind, q.Name = fsm.AddressPart, p.Address
		case *hapb.Part_Unit:
			q.Kind, q.Name = fsm.UnitPart, p.Unit
		case *hapb.Part_Script:
			q.Kind, q.Name = fsm.ScriptPart, p.Script
		}
		out = append(out, q)
	}
	return out
}
