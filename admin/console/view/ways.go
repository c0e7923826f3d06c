package view

import (
	"cmp"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin/views"
	"pstorage/internal/nvmeterms"
	"pstorage/meta/metapb"
	"pstorage/target"
	"pstorage/target/iscsi"
)

// Default ports, for addresses without one.
const nbdPort, iscsiPort = "10809", "3260"

// FrontEnd is a process that serves volumes at addresses of its host.
type FrontEnd struct {
	Host        string
	Aliases     []string // other names of the host, and its identity
	URLs        []string // as it prints them: nbd://HOST:PORT/, iscsi://HOST:PORT
	OnlyExports bool
}

// Way is where a volume is served, by one protocol.
type Way struct {
	Host      string   // that serves it; empty: the address moves between hosts
	NBD       *url.URL // nil: it is iSCSI or NVMe
	Addresses []string // HOST:PORT, one for each path; active ones first
	Spanning  bool     // only the paths through one host are active, so clients need multipath software
	Name      string   // of the export or the target
	LUN       uint32
	Account   string   // for CHAP
	Mutual    string   // that the target proves itself with
	Allowed   []string // clients or initiators; none: all
	Groups    []string // host groups that see the LUN; nil: all initiators do
	Stopped   bool
	Offline   bool
}

// Label names the way among others.
func (w Way) Label() string {
	return strings.TrimSpace(cmp.Or(strings.Join(w.Addresses, ", "), "Unix socket") + " " + w.Name)
}

// Local tells whether only programs on the serving host can use the way.
func (w Way) Local() bool {
	if len(w.Addresses) == 0 {
		return true
	}
	host, _, _ := net.SplitHostPort(w.Addresses[0])
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// Serving is everything by which volumes are served.
type Serving struct {
	FrontEnds []FrontEnd
	Targets   []views.Target
	Exports   []views.NBDExport
}

// TargetOf returns the registered target that has a volume as a LUN; nil: none does.
func (s Serving) TargetOf(volume string) (*views.Target, views.LUN) {
	for i, t := range s.Targets {
		for _, lun := range t.LUNs {
			if lun.Volume == volume {
				return &s.Targets[i], lun
			}
		}
	}
	return nil, views.LUN{}
}

// Ways returns where a volume is served. Those that others can reach come first, and then those of
// the host that has it open, since one front end at a time serves a volume.
func (s Serving) Ways(v *Volume) (overNBD, overISCSI []Way) {
	if t, lun := s.TargetOf(v.Name); t != nil {
		way := Way{Host: cmp.Or(t.HostName, t.Host), Name: t.IQN, LUN: lun.Number, Account: t.Account,
			Mutual: t.Mutual, Allowed: t.Initiators, Stopped: t.State != "running", Offline: lun.Offline}
		if !lun.IsOpen() {
			way.Groups = lun.GroupList()
		}
		way.Spanning = slices.ContainsFunc(t.Portals, func(p views.Portal) bool { return p.Host != t.Portals[0].Host })
		rank := func(p views.Portal) int {
			return slices.Index([]bool{p.State == "", p.State == "non-optimized", true}, true)
		}
		portals := slices.SortedStableFunc(slices.Values(t.Portals), func(a, b views.Portal) int { return rank(a) - rank(b) })
		way.Addresses = views.Map(portals, func(p views.Portal) string { return withPort(p.Address, iscsiPort) })
		return nil, []Way{way}
	}
	exports := slices.DeleteFunc(slices.Clone(s.Exports), func(e views.NBDExport) bool { return e.Volume != v.Name || e.Snapshot != "" })
	for _, e := range exports {
		if e.Address != "" {
			overNBD = append(overNBD, nbdWay("", url.URL{Scheme: "nbd", Host: withPort(e.Address, nbdPort)}, e))
		}
	}
	for _, f := range s.FrontEnds {
		nbd, portals := f.addresses()
		for _, at := range nbd {
			overNBD = append(overNBD, f.exported(at, v.Name, exports)...)
		}
		if len(portals) > 0 && s.isOwnTarget(v) && !f.restricts(exports) {
			overISCSI = append(overISCSI, Way{Host: f.Host, Addresses: portals, Name: v.target, LUN: 1})
		}
	}
	rank := func(w Way) int {
		return slices.Index([]bool{w.Host == "", !w.Local() && w.Host == v.HolderHost, !w.Local(), w.Host == v.HolderHost, true}, true)
	}
	for _, ways := range [][]Way{overNBD, overISCSI} {
		slices.SortStableFunc(ways, func(a, b Way) int { return rank(a) - rank(b) })
	}
	return overNBD, overISCSI
}

// isOwnTarget reports whether a volume has an iSCSI name that no registered target has taken.
func (s Serving) isOwnTarget(v *Volume) bool {
	folded := iscsi.TargetName(v.Name)
	return v.target != "" && !slices.ContainsFunc(s.Targets, func(t views.Target) bool { return t.IQN == folded })
}

// restricts reports whether a volume's exports keep the front end from serving it over iSCSI.
func (f FrontEnd) restricts(exports []views.NBDExport) bool {
	records := views.Map(exports, func(e views.NBDExport) *metapb.Export {
		return &metapb.Export{Address: e.Address, Clients: e.Clients, Hosts: e.Hosts, ReadOnly: e.ReadOnly}
	})
	return target.Restricted(records, func(e *metapb.Export) bool { return f.isOneOf(e.Hosts) })
}

// isOneOf reports whether an export with these hosts is for the front end.
func (f FrontEnd) isOneOf(hosts []string) bool {
	return len(hosts) == 0 || slices.ContainsFunc(hosts, func(host string) bool { return host == f.Host || slices.Contains(f.Aliases, host) })
}

// addresses returns where the front end listens. Its host's name stands for all of its addresses.
func (f FrontEnd) addresses() (nbd []url.URL, portals []string) {
	for _, text := range f.URLs {
		at, err := url.Parse(text)
		if err != nil {
			continue
		}
		if net.ParseIP(at.Hostname()).IsUnspecified() {
			at.Host = net.JoinHostPort(f.Host, at.Port())
		}
		if at.Scheme == "iscsi" {
			portals = append(portals, at.Host)
		} else {
			nbd = append(nbd, *at)
		}
	}
	return nbd, portals
}

// exported returns the ways to a volume at one of the front end's addresses for NBD.
func (f FrontEnd) exported(at url.URL, volume string, exports []views.NBDExport) (ways []Way) {
	if len(exports) == 0 && !f.OnlyExports {
		return []Way{nbdWay(f.Host, at, views.NBDExport{Name: volume})}
	}
	for _, e := range exports {
		if e.Address == "" && f.isOneOf(e.Hosts) {
			ways = append(ways, nbdWay(f.Host, at, e))
		}
	}
	return ways
}

func nbdWay(host string, at url.URL, e views.NBDExport) Way {
	at.Path = "/" + e.Name
	way := Way{Host: host, NBD: &at, Name: e.Name, Allowed: e.Clients}
	if at.Host != "" {
		way.Addresses = []string{at.Host}
	}
	return way
}

func withPort(address, port string) string {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address
	}
	return net.JoinHostPort(strings.Trim(address, "[]"), port)
}

// Say returns a text about the way's target in the terms of its protocol.
func (w Way) Say(text string) string { return nvmeterms.For(w.Name, text) }

func (w Way) lun() string { return strconv.FormatUint(uint64(w.LUN), 10) }
