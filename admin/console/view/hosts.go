package view

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin/views"
)

// Host is a machine with what the cluster has on it.
type Host struct {
	Name, Location string
	Servers        []views.CS
	Disks          []views.Disk
	Node           *views.HANode // nil: it takes no part in high availability
	Resources      []views.HAResource
	Targets        []views.Target
}

// State returns one word for the host.
func (h *Host) State() string {
	down := 0
	for _, s := range h.Servers {
		if s.Status != "active" && s.Status != "releasing" {
			down++
		}
	}
	switch {
	case down > 0 && down == len(h.Servers):
		return "down"
	case down > 0:
		return "degraded"
	case h.Node != nil && h.Node.Status != "active":
		return h.Node.Status
	case slices.ContainsFunc(h.Disks, func(d views.Disk) bool { return d.Warns() || d.Slow }):
		return "disk warning"
	}
	return "active"
}

// Serves counts the targets and other resources on the host.
func (h *Host) Serves() int { return len(h.Targets) + len(h.Resources) }

// Texts returns what a search looks at.
func (h *Host) Texts() []string {
	texts := []string{h.Name, h.Location, h.State()}
	for _, s := range h.Servers {
		texts = append(texts, strconv.FormatUint(uint64(s.ID), 10), s.Status)
	}
	for _, d := range h.Disks {
		texts = append(texts, d.Serial)
	}
	return texts
}

// HostNames returns the names of hosts by their identities: that of the machine, unless several
// identities have the same.
func HostNames(servers []views.CS) map[string]string {
	names, owners := map[string]string{}, map[string]int{}
	for _, s := range servers {
		if names[s.Host] == "" {
			names[s.Host] = s.Machine
			owners[s.Machine]++
		}
	}
	for id, name := range names {
		if name == "" || owners[name] > 1 {
			names[id] = id
		}
	}
	return names
}

// Hosts returns all hosts that store or serve something, by location and name.
func Hosts(s *views.Status, ha views.HA, targets []views.Target) []*Host {
	by, names := map[string]*Host{}, HostNames(s.CS)
	host := func(name string) *Host {
		name = cmp.Or(names[name], name)
		if by[name] == nil {
			by[name] = &Host{Name: name}
		}
		return by[name]
	}
	for _, server := range s.CS {
		if server.Present() {
			h := host(server.Host)
			h.Servers, h.Location = append(h.Servers, server), server.Location
		}
	}
	for _, d := range s.Disks {
		h := host(d.Host)
		h.Disks = append(h.Disks, d)
	}
	for _, n := range ha.Nodes {
		host(n.Name).Node = &n
	}
	for _, r := range ha.Resources {
		if r.Node != "" && !strings.HasPrefix(r.Name, "iscsi:") {
			h := host(r.Node)
			h.Resources = append(h.Resources, r)
		}
	}
	for _, t := range targets {
		if t.Registered {
			h := host(cmp.Or(t.HostName, t.Host))
			h.Targets = append(h.Targets, t)
		}
	}
	return slices.SortedFunc(maps.Values(by), func(a, b *Host) int {
		return cmp.Or(natural(cmp.Or(a.Location, last), cmp.Or(b.Location, last)), cmp.Compare(min(len(b.Servers), 1), min(len(a.Servers), 1)),
			natural(a.Name, b.Name))
	})
}

// last sorts after every name.
const last = "\xff"

// natural orders names of the same pattern by their numbers: h2 before h10.
func natural(a, b string) int {
	const digits = "0123456789"
	return cmp.Or(strings.Compare(strings.TrimRight(a, digits), strings.TrimRight(b, digits)), cmp.Compare(len(a), len(b)), strings.Compare(a, b))
}

// Rack is the hosts at one location.
type Rack struct {
	Name  string
	Hosts []*Host
}

// Racks groups hosts that are sorted by location.
func Racks(hosts []*Host) (racks []Rack) {
	for _, h := range hosts {
		name := RackName(h.Location)
		if len(h.Servers) == 0 {
			name = "Without chunk servers"
		}
		if len(racks) == 0 || racks[len(racks)-1].Name != name {
			racks = append(racks, Rack{Name: name})
		}
		racks[len(racks)-1].Hosts = append(racks[len(racks)-1].Hosts, h)
	}
	return racks
}

// RackName puts ROOM.ROW.RACK into words.
func RackName(location string) string {
	parts := strings.Split(location, ".")
	if len(parts) != 3 {
		return cmp.Or(location, "No location set")
	}
	return "Room " + parts[0] + ", row " + parts[1] + ", rack " + parts[2]
}

// Filled returns the bytes of a disk that cannot take new data.
func Filled(s views.Space) uint64 { return s.Total - min(s.Free, s.Total) }

// Initiator is a host that is logged in to a target, with its paths.
type Initiator struct {
	Name  string
	Paths []views.Session
}

// Initiators groups a target's sessions.
func Initiators(t views.Target) (all []Initiator) {
	by := map[string][]views.Session{}
	for _, s := range t.Sessions {
		by[s.Initiator] = append(by[s.Initiator], s)
	}
	for _, name := range slices.Sorted(maps.Keys(by)) {
		all = append(all, Initiator{name, by[name]})
	}
	return all
}
