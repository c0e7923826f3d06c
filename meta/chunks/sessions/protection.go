package sessions

import (
	"slices"

	"pstorage/meta/metapb"
)

// protector is a host that knows how connections to chunk servers are protected.
type protector interface {
	Protection() *metapb.Protection
}

// protectionFor returns a function that tells a chunk server how connections are protected, if that
// has changed since it was told last.
func protectionFor(host Host) func(*metapb.ToServer) (changed bool) {
	known, ok := host.(protector)
	if !ok {
		return func(*metapb.ToServer) bool { return false }
	}
	told := uint64(0)
	return func(m *metapb.ToServer) bool {
		p := known.Protection()
		if p.GetMark() == told {
			return false
		}
		told, m.Protection = p.GetMark(), p
		return true
	}
}

// protection returns the revision by which the server protects its connections; 0: it cannot.
func (s *Session) protection() uint64 {
	beat, _ := s.Load()
	return beat.GetProtection()
}

// Secured returns the addresses of the chunk servers that prove who they are, sorted.
func (r *Registry) Secured() (addresses []string) {
	for _, s := range r.Up() {
		if s.protection() != 0 {
			addresses = append(addresses, s.Address)
		}
	}
	slices.Sort(addresses)
	return addresses
}

// Exposed returns the chunk servers that are up and do not go by the revision of the protection,
// and the hosts of clients that are connected to any without proving who they are.
func (r *Registry) Exposed(revision uint64) (servers []uint32, hosts []string) {
	for _, s := range r.Up() {
		if s.protection() != revision {
			servers = append(servers, s.ID)
		}
		beat, _ := s.Load()
		hosts = append(hosts, beat.GetStrangers()...)
	}
	slices.Sort(servers)
	slices.Sort(hosts)
	return servers, slices.Compact(hosts)
}
