package targets

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/peer"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/targetpb"
	"pstorage/meta/trust/transport"
)

// A host creates an identity once, and keeps it in its folder; targets are registered under that. A
// cloned machine has the same identity. What tells the two apart is their place, which is new for
// each boot and each copy. But a host that has rebooted has a new place, too. So the leader waits
// whether the host at the earlier place speaks again after the second has come. If it does, both
// are alive, and the leader refuses the second for as long as its process runs: otherwise the first
// would find its targets taken after its next restart.

// rivalTime is how long the leader remembers a refused node after its last report.
const rivalTime = 20 * time.Second

// rival is a node that has come while another node with its identity, or its name, is alive.
type rival struct {
	first, last time.Time // the times of its reports
	refused     *targetpb.RefusedHost
	proven      bool // the other node has reported after it
}

// address returns the address that a request comes from.
func address(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		if host, _, err := net.SplitHostPort(p.Addr.String()); err == nil {
			return host
		}
	}
	return ""
}

// caller is the host that a request comes from.
type caller interface {
	GetHost() string
	GetHostId() string
	GetBoot() string
}

// registers returns the key that a host's targets are registered under: its identity once it has
// served with that, else its name.
func (s *Service) registers(ctx context.Context, by caller) (host string, err error) {
	name, id := by.GetHost(), by.GetHostId()
	if name == "" {
		return "", nil
	}
	if err := s.notCopied(address(ctx), by); err != nil {
		return "", err
	}
	err = s.leader.View(func(v *fsm.View) error {
		named := v.HostNamed(name)
		switch {
		case v.Host(id) != nil:
			host = id
		case named == nil:
			host = name
		case id == "": // an earlier version calls
			host = named.Id
		default:
			return refused("another host at %s is already named %s; rename one of them, or start pstorage-targetd here first "+
				"if this host replaces the other", named.Address, name)
		}
		return nil
	})
	return host, err
}

// notCopied fails if the caller is a copy of the host that serves targets under its identity. That
// is so if the caller was booted separately, or if a daemon was refused at its address.
func (s *Service) notCopied(from string, by caller) error {
	s.mu.Lock()
	original := s.nodes[by.GetHostId()]
	s.mu.Unlock()
	copied := original != nil && by.GetBoot() != "" && original.live() && !strings.HasPrefix(original.host.Place, by.GetBoot()+"/")
	for _, r := range s.refusedHosts() {
		copied = copied || original != nil && r.SameId && r.Host.Id == by.GetHostId() && r.Host.Address == from && r.Live.Address != from
	}
	if !copied {
		return nil
	}
	return refused("this host has the same ID as %s at %s; if it is a clone, give it a new ID (pstorage host-id --new)",
		original.name, original.host.Address)
}

// refusedHosts returns the nodes that the leader has refused.
func (s *Service) refusedHosts() (out []*targetpb.RefusedHost) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for place, r := range s.rivals {
		switch {
		case time.Since(r.last) > rivalTime:
			delete(s.rivals, place)
		case r.proven:
			out = append(out, r.refused)
		}
	}
	return out
}

// Duplicates reports the refused hosts for the cluster's health.
func (s *Service) Duplicates(_ *fsm.View, add func(health.Condition)) {
	for _, r := range s.refusedHosts() {
		add(health.Condition{Code: catalog.HostDuplicate, Kind: health.Host, Object: placed(r.Host), What: r.What, Advice: r.Advice})
	}
}

// placed returns a host's name with its address.
func placed(h *targetpb.Host) string {
	if h.Address == "" {
		return h.Name
	}
	return fmt.Sprintf("%s (%s)", h.Name, h.Address)
}

// refusal explains why a host may not serve targets, and what the administrator can do.
func refusal(host, live *targetpb.Host) *targetpb.RefusedHost {
	r := &targetpb.RefusedHost{Host: host, Live: live, SameId: host.Id == live.Id}
	switch {
	case !r.SameId:
		r.What = fmt.Sprintf("cannot serve iSCSI targets because host %s has the same name", placed(live))
		r.Advice = "rename one of the hosts, and restart pstorage-targetd on it"
	case host.Name == live.Name && host.Address == live.Address && host.Address != "":
		r.What = "cannot serve iSCSI targets from a second target daemon; one is already running in another directory"
		r.Advice = "stop one of the daemons; if they are on different hosts, run pstorage host-id --new on one host and restart pstorage-targetd"
	default:
		r.What = fmt.Sprintf("cannot serve iSCSI targets because host %s has the same ID", placed(live))
		r.Advice = "if one host is a clone of the other, run pstorage host-id --new on the clone and restart pstorage-targetd"
	}
	return r
}

// admit records a node's report, and returns the key that its targets are registered under. If
// another node with the same identity or name is alive, it returns that one.
func (s *Service) admit(ctx context.Context, in *targetpb.SyncRequest) (host string, other *targetpb.RefusedHost, err error) {
	from := &targetpb.Host{Id: in.HostId, Name: in.Host, Address: address(ctx), Place: in.Place}
	host = in.Host
	var claims []claim
	var stale bool   // the record of the host is outdated
	var owner []byte // the machine that the host belongs to from now on
	err = s.leader.View(func(v *fsm.View) error {
		if named := v.HostNamed(in.Host); in.HostId == "" && named != nil {
			from.Id = named.Id
		}
		if from.Id == "" {
			return nil
		}
		host = from.Id
		known := v.Host(host)
		owner = known.GetNode()
		if machine, proven := transport.PeerOf(ctx); proven {
			owner = machine.Node[:] // Claim.Check has passed
		}
		stale = in.HostId != "" && (known == nil || known.Name != from.Name || known.Place != from.Place || known.Features != in.Features ||
			known.Address != from.Address || !bytes.Equal(known.Node, owner) || hasTargetsByName(v, from))
		if stale || in.HostId == "" {
			claims = claimsOn(v, from)
		}
		return nil
	})
	if err != nil {
		return "", nil, err
	}
	if other, err = s.take(host, from, claims, in); other != nil || err != nil || !stale {
		return host, other, err
	}
	record := &fsmpb.Host{Id: from.Id, Name: from.Name, Place: from.Place, Address: from.Address, Node: owner, Features: in.Features}
	_, err = s.propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetHost{SetHost: &fsmpb.SetHost{Host: record}}})
	return host, nil, err
}

// hasTargetsByName reports whether targets are registered under a host's name instead of its
// identity. A request that races with the host's first report leaves them so.
func hasTargetsByName(v *fsm.View, h *targetpb.Host) bool {
	return h.Name != h.Id && slices.ContainsFunc(v.Targets(), func(t *fsmpb.Target) bool { return t.Host == h.Name })
}

// claim is a host on record with the same identity or name as another.
type claim struct {
	*fsmpb.Host
	targets bool // targets are registered under it
}

func claimsOn(v *fsm.View, from *targetpb.Host) (out []claim) {
	for _, h := range v.Hosts() {
		if h.Place != from.Place && (h.Id == from.Id || h.Name == from.Name) {
			c := claim{Host: h}
			for _, t := range v.Targets() {
				c.targets = c.targets || slices.Contains(fsm.HostsOf(t), h.Id)
			}
			out = append(out, c)
		}
	}
	return out
}

// take records a node's report, unless another node has its identity or name and is alive.
func (s *Service) take(host string, from *targetpb.Host, claims []claim, in *targetpb.SyncRequest) (*targetpb.RefusedHost, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if other := s.liveRival(from); other != nil {
		return s.refuse(from, other, in)
	}
	for _, c := range claims {
		there := &targetpb.Host{Id: c.Id, Name: c.Name, Address: c.Address, Place: c.Place}
		switch {
		case in.Beside != "" && in.Beside == c.Place:
			return s.refuse(from, &node{host: there}, in)
		case c.targets && s.hearingOf(c.Id) == unknown:
			return nil, notYet("host %s: the host at %s may still be running", c.Name, c.Address)
		}
	}
	delete(s.rivals, from.Place)
	return nil, s.note(host, from, in)
}

// liveRival returns another node that is alive and has the same identity or name. Nodes of an
// earlier version that serve nothing do not count: they may have ended a moment ago. s.mu is held.
func (s *Service) liveRival(from *targetpb.Host) *node {
	for _, n := range s.nodes {
		same := from.Id != "" && n.host.Id == from.Id || n.host.Name == from.Name
		if same && n.host.Place != from.Place && n.live() && (n.host.Place != "" || len(n.served) > 0) {
			return n
		}
	}
	return nil
}

// refuse tells a node to serve nothing if the other one is alive, and to wait until that is known.
// s.mu is held.
func (s *Service) refuse(from *targetpb.Host, other *node, in *targetpb.SyncRequest) (*targetpb.RefusedHost, error) {
	if from.Place == "" { // an earlier version, which does not understand the rest
		return nil, refused("another host named %s serves targets at %s", other.host.Name, other.host.Address)
	}
	r := s.rivals[from.Place]
	if r == nil {
		if len(s.rivals) >= maxNodes {
			clear(s.rivals)
		}
		r = &rival{first: time.Now()}
		s.rivals[from.Place] = r
	}
	r.last = time.Now()
	r.refused = refusal(from, other.host)
	switch before := r.proven; {
	case !before && !other.lastSeen.After(r.first) && in.Beside != other.host.Place:
		return nil, notYet("host %s: the host at %s is still active", from.Name, other.host.Address)
	case !before:
		r.proven = true
		s.log.Warn("host "+placed(from)+" "+r.refused.What, "advice", r.refused.Advice)
	}
	return r.refused, nil
}
