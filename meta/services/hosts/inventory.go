package hosts

import (
	"bytes"
	"cmp"
	"net"
	"slices"
	"strings"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// hostKey identifies a host: by its certificate, or without one by its label. So a reinstalled host
// differs from the one whose name it has taken.
type hostKey struct{ node, label string }

// host is a machine with everything that the state has on it.
type host struct {
	hostKey
	id, name string // as commands take and show them
	hostname string
	joined   int64
	namesake bool // another host has the same label

	servers      []*fsmpb.Server
	members      []*fsmpb.Member
	identities   []string // of its front end
	nodes        []string // those of identities that have joined high availability
	certificates [][]byte // that are not revoked
	absence      *fsmpb.Absence
}

func (h *host) hasDaemons() bool { return len(h.servers)+len(h.members)+len(h.identities) > 0 }

func (h *host) serverIDs() (ids []uint32) {
	for _, s := range h.servers {
		ids = append(ids, s.Id)
	}
	return ids
}

func (h *host) memberIDs() (ids []uint64) {
	for _, m := range h.members {
		ids = append(ids, fsm.MemberNumber(m.Id))
	}
	return ids
}

// newAbsence lists the host's present daemons.
func (h *host) newAbsence(since int64) *fsmpb.Absence {
	return &fsmpb.Absence{Name: h.name, Label: h.label, Node: []byte(h.node), Since: since,
		Servers: h.serverIDs(), Members: h.memberIDs(), Identities: h.identities}
}

// inventory has all hosts at one moment.
type inventory struct {
	hosts    []*host // by name
	absences *fsmpb.Absences
	byKey    map[hostKey]*host
	byLabel  map[string]*host // the one that has joined last
}

func (s *Service) inventory() (inv *inventory, err error) {
	err = s.leader.View(func(v *fsm.View) error { inv = takeInventory(v); return nil })
	return inv, err
}

func takeInventory(v *fsm.View) *inventory {
	inv := &inventory{absences: v.Absences(), byKey: map[hostKey]*host{}, byLabel: map[string]*host{}}
	for _, n := range v.CertifiedNodes() {
		if n.Revoked == 0 {
			inv.host(v, n.Id, "").certificates = [][]byte{n.Id}
		}
	}
	for _, s := range v.Servers() {
		if !s.Dropped {
			h := inv.host(v, s.Node, cmp.Or(s.Host, addressOf(s.Address)))
			h.servers, h.hostname = append(h.servers, s), cmp.Or(s.Generation.GetHost(), h.hostname)
		}
	}
	for _, m := range v.MetadataServers() {
		h := inv.hostOfMember(v, m)
		h.members, h.hostname = append(h.members, m), cmp.Or(m.HostName, h.hostname)
	}
	inv.addFrontEnds(v)
	for _, a := range inv.absences.Hosts {
		inv.host(v, a.Node, a.Label).absence = a
	}
	inv.mergeUnusedCertificates()
	inv.assignNames()
	return inv
}

// host returns the host of a record, which names a certificate, a label, or both.
func (inv *inventory) host(v *fsm.View, node []byte, label string) *host {
	h := &host{label: label}
	if n := v.CertifiedNode(node); n != nil {
		h.hostKey, h.joined = hostKey{string(n.Id), n.Machine}, n.Joined
	} else if known := inv.byLabel[label]; known != nil {
		return known
	}
	if known := inv.byKey[h.hostKey]; known != nil {
		return known
	}
	if other := inv.byLabel[h.label]; other == nil || other.joined < h.joined {
		inv.byLabel[h.label] = h
	}
	inv.byKey[h.hostKey], inv.hosts = h, append(inv.hosts, h)
	return h
}

// hostOfMember falls back on the address of a metadata server that has not named its host yet.
func (inv *inventory) hostOfMember(v *fsm.View, m *fsmpb.Member) *host {
	if len(m.Node) > 0 || m.Host != "" {
		return inv.host(v, m.Node, m.Host)
	}
	address := addressOf(m.Address)
	there := slices.DeleteFunc(slices.Clone(inv.hosts), func(h *host) bool {
		return !slices.ContainsFunc(h.servers, func(s *fsmpb.Server) bool { return addressOf(s.Address) == address })
	})
	if len(there) == 1 {
		return there[0]
	}
	return inv.host(v, nil, cmp.Or(address, "mds"+m.Id))
}

func addressOf(hostPort string) string {
	address, _, _ := net.SplitHostPort(hostPort) // empty if it has none
	return address
}

func (inv *inventory) addFrontEnds(v *fsm.View) {
	byIdentity := map[string]*host{}
	for _, record := range v.Hosts() {
		h := inv.host(v, record.Node, record.Name)
		h.identities, byIdentity[record.Id] = append(h.identities, record.Id), h
	}
	for _, n := range v.ServingNodes() {
		h := byIdentity[n.Id]
		if h == nil { // its front end has never reported, or a reinstalled host has replaced the record
			h = inv.hostOfNode(v, n)
			h.identities = append(h.identities, n.Id)
		}
		h.nodes, h.hostname = append(h.nodes, n.Id), cmp.Or(h.hostname, n.Settings.GetName())
	}
}

// hostOfNode prefers the only host of that name that has no front end.
func (inv *inventory) hostOfNode(v *fsm.View, n *fsmpb.ServingNode) *host {
	name := n.Settings.GetName()
	named := slices.DeleteFunc(slices.Clone(inv.hosts), func(h *host) bool { return h.hostname != name || len(h.identities) > 0 })
	if len(named) == 1 {
		return named[0]
	}
	return inv.host(v, nil, name)
}

// mergeUnusedCertificates gives a host the certificates of its earlier attempts to join. A later
// one stays apart, because it may belong to the host's replacement.
func (inv *inventory) mergeUnusedCertificates() {
	used := func(h *host) bool { return h.hasDaemons() || h.absence != nil }
	owners := map[string]*host{}
	for _, h := range inv.hosts {
		if other := owners[h.label]; used(h) && (other == nil || other.joined < h.joined) {
			owners[h.label] = h
		}
	}
	inv.hosts = slices.DeleteFunc(inv.hosts, func(h *host) bool {
		owner := owners[h.label]
		if owner == nil || owner.joined < h.joined {
			owner = inv.byLabel[h.label]
		}
		if used(h) || owner == h {
			return false
		}
		owner.certificates = append(owner.certificates, h.certificates...)
		return true
	})
}

// assignNames names each host by its host name, unless that is ambiguous.
func (inv *inventory) assignNames() {
	labels, names := map[string]int{}, map[string]int{}
	for _, h := range inv.hosts {
		if h.absence.GetRemoving() { // its servers may be gone
			h.hostname = cmp.Or(h.hostname, h.absence.Name)
		}
		labels[h.label]++
		names[cmp.Or(h.hostname, h.label)]++
	}
	for _, h := range inv.hosts {
		h.id, h.name, h.namesake = h.label, h.label, labels[h.label] > 1
		if h.namesake && h.node != "" {
			h.id = certificateID([]byte(h.node))
		}
		if h.hostname != "" && names[h.hostname] == 1 {
			h.name = h.hostname
		}
	}
	slices.SortFunc(inv.hosts, func(a, b *host) int { return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.joined, b.joined)) })
}

func certificateID(node []byte) string {
	id, _ := uuid.FromBytes(node) // the state has only UUIDs
	return id.String()
}

// find returns the host with an ID or a name. It refuses a name that several hosts have.
func (inv *inventory) find(name string) (*host, error) {
	var found []*host
	var ids []string
	for _, h := range inv.hosts {
		if h.id == name || h.node != "" && certificateID([]byte(h.node)) == name {
			return h, nil
		}
		if name != "" && (h.label == name || h.hostname == name || slices.Contains(h.identities, name)) {
			found, ids = append(found, h), append(ids, h.id)
		}
	}
	switch len(found) {
	case 0:
		return nil, status.Errorf(codes.NotFound, "host %.100q does not exist", name)
	case 1:
		return found[0], nil
	}
	return nil, status.Errorf(codes.InvalidArgument, "%d hosts are named %s; use one of the IDs %s", len(found), name, strings.Join(ids, ", "))
}

// isClient reports whether a client or an attachment belongs to a host with these identities. Its
// name counts only if no other host can be meant.
func (h *host) isClient(v *fsm.View, identities []string, name, id string) bool {
	return slices.Contains(identities, id) || name == h.label && !h.namesake && v.Host(id) == nil
}

func hasCertificate(all [][]byte, id []byte) bool {
	return slices.ContainsFunc(all, func(other []byte) bool { return bytes.Equal(other, id) })
}
