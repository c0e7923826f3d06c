package views

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"pstorage/meta/chunks/topology"
	"pstorage/meta/metapb"
)

// Host is a machine with what the cluster has on it.
type Host struct {
	Name      string       `json:"name"`
	Location  string       `json:"location,omitempty"`
	State     string       `json:"state"`     // active, degraded, down, disk warning, or the status of Node
	FrontEnd  bool         `json:"front_end"` // its target daemon is running
	Servers   []CS         `json:"chunk_servers,omitempty"`
	Disks     []Disk       `json:"disks,omitempty"`
	Node      *HANode      `json:"high_availability,omitempty"` // nil: it takes no part
	Resources []HAResource `json:"resources,omitempty"`         // other than iSCSI targets
	Targets   []Target     `json:"targets,omitempty"`
}

func (h *Host) state() string {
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
	case slices.ContainsFunc(h.Disks, func(d Disk) bool { return d.Warns() || d.Slow }):
		return "disk warning"
	}
	return "active"
}

// Serves counts the targets and other resources on the host.
func (h *Host) Serves() int { return len(h.Targets) + len(h.Resources) }

// Texts returns the texts that a search matches.
func (h *Host) Texts() []string {
	texts := []string{h.Name, h.Location, h.State}
	for _, s := range h.Servers {
		texts = append(texts, strconv.FormatUint(uint64(s.ID), 10), s.Status)
	}
	for _, d := range h.Disks {
		texts = append(texts, d.Serial)
	}
	return texts
}

// HostName returns the name under which the server's host is displayed.
func (c CS) HostName() string { return topology.HostName(c.Host, c.Machine) }

// HostNames returns the names of hosts by their identities: that of the machine, unless several
// identities have the same.
func HostNames(servers []CS) map[string]string {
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

// FrontEndHosts returns the names of the hosts whose target daemons are running.
func FrontEndHosts(daemons []*metapb.Daemon) (names []string) {
	for _, d := range daemons {
		if d.GetKind() == "targetd" && d.GetSilentUnix() == 0 {
			names = append(names, d.GetHost())
		}
	}
	return names
}

// NewHosts returns all hosts that store or serve something, by location and name.
func NewHosts(s *Status, ha HA, targets []Target, frontEnds []string) []*Host {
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
	for _, name := range frontEnds {
		host(name).FrontEnd = true
	}
	for _, h := range by {
		h.State = h.state()
	}
	return slices.SortedFunc(maps.Values(by), func(a, b *Host) int {
		return cmp.Or(natural(cmp.Or(a.Location, unlocated), cmp.Or(b.Location, unlocated)), cmp.Compare(min(len(b.Servers), 1), min(len(a.Servers), 1)),
			natural(a.Name, b.Name))
	})
}

// unlocated sorts after every location.
const unlocated = "\xff"

// natural orders names of the same pattern by their numbers: h2 before h10.
func natural(a, b string) int {
	const digits = "0123456789"
	return cmp.Or(strings.Compare(strings.TrimRight(a, digits), strings.TrimRight(b, digits)), cmp.Compare(len(a), len(b)), strings.Compare(a, b))
}
