package ha

import (
	"net/netip"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
)

// addressState says whether an address may be another machine's. Nodes probe an address before they
// use it for the first time, and never in a failover: that would delay it, and a switch that
// answers ARP requests from its cache would prevent it.
type addressState int

const (
	unproven addressState = iota // it is new, was stopped, or has only failed
	presumed                     // its resource had a node when this leader began
	proven                       // a node has reported to this leader that it serves it
)

// noteAddresses forgets the addresses that are out of service. s.mu is held.
func (s *Service) noteAddresses() {
	next := map[netip.Addr]addressState{}
	for _, r := range s.resources {
		if r.GetSettings().GetStopped() {
			continue
		}
		for _, ip := range addressesOf(r) {
			if next[ip] = s.addresses[ip]; s.addresses == nil && r.Node != "" && r.Broken == "" {
				next[ip] = presumed
			}
		}
	}
	s.addresses = next
}

// proveAddresses learns from a node's report which addresses are in service. s.mu is held.
func (s *Service) proveAddresses(x *session) {
	if x.report.GetOrders() != x.orders.GetNumber() {
		return // it may be about other addresses
	}
	for _, o := range x.orders.GetOrders() {
		r := s.resources[o.Resource.Name]
		if r == nil || r.Node != x.node || r.GetSettings().GetStopped() {
			continue
		}
		for _, ip := range addressesOf(&fsmpb.Resource{Settings: &fsmpb.ResourceSettings{Parts: partsIn(o.Resource.Parts)}}) {
			switch state := x.serving(r.Name).GetState(); {
			case state == hapb.Serving_SERVING && x.serving(r.Name).Failure == "": // otherwise it may lack the address
				s.addresses[ip] = proven
			case state == hapb.Serving_FAILED && s.addresses[ip] == presumed:
				s.addresses[ip] = unproven
			}
		}
	}
}

// toProbe returns the addresses of a resource that its node has to probe. s.mu is held.
func (s *Service) toProbe(r *fsmpb.Resource) (out []string) {
	for _, ip := range addressesOf(r) {
		if s.addresses[ip] == unproven {
			out = append(out, ip.String())
		}
	}
	return out
}
