package leader

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/internal/reason"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// errUnknownHost means that the cluster has no record of a host.
var errUnknownHost = reason.New(codes.InvalidArgument, "UNKNOWN_HOST", "is unknown; check the name, or start pstorage-targetd on that host")

// hostKey is how a client names its host. Older clients send no ID.
type hostKey struct{ name, id string }

// runningHosts has the hosts whose target daemons have reported to this leader.
type runningHosts struct {
	mu  sync.Mutex
	all map[hostKey]runningHost
}

type runningHost struct {
	shown    string
	lastSeen time.Time
}

// HearDaemon notes that a host's target daemon is running.
func (l *Leader) HearDaemon(name, id, shown string) {
	if max(len(name), len(id), len(shown)) > fsm.MaxHost {
		return
	}
	h := &l.hosts
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.all == nil {
		h.all = map[hostKey]runningHost{}
	}
	h.all[hostKey{name, id}] = runningHost{shown, time.Now()}
	if len(h.all) > 2*fsm.MaxAttachments {
		maps.DeleteFunc(h.all, func(_ hostKey, r runningHost) bool { return time.Since(r.lastSeen) > LeaseTime })
	}
}

// lastSeen returns when a host's target daemon last reported; zero: not to this leader.
func (h *runningHosts) lastSeen(host *fsmpb.Attachment) (last time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, r := range h.all {
		if fsm.IsHost(host, key.name, key.id) && r.lastSeen.After(last) {
			last = r.lastSeen
		}
	}
	return last
}

// record returns a new record for a host, with its host name if that is known.
func (h *runningHosts) record(key hostKey) *fsmpb.Attachment {
	h.mu.Lock()
	defer h.mu.Unlock()
	return &fsmpb.Attachment{Host: key.name, HostId: key.id, Shown: h.all[key].shown}
}

// label names a host for people.
func (h *runningHosts) label(key hostKey) string { return labelOf(h.record(key)) }

func labelOf(a *fsmpb.Attachment) string { return cmp.Or(a.Shown, a.Host) }

func hasName(a *fsmpb.Attachment, name string) bool {
	return name != "" && (a.Host == name || a.HostId == name || a.Shown == name)
}

// findHost resolves the host of a request. It refuses an unknown or ambiguous name, because
// detaching the wrong host would seem to succeed.
func (l *Leader) findHost(v *fsm.View, f *fsm.File, h *metapb.HostName) (*fsmpb.Attachment, error) {
	name := h.GetName()
	if h.GetId() != "" {
		return &fsmpb.Attachment{Host: name, HostId: h.Id, Shown: h.Shown}, nil
	}
	named := func(hosts []*fsmpb.Attachment) []*fsmpb.Attachment {
		return slices.DeleteFunc(hosts, func(a *fsmpb.Attachment) bool { return !hasName(a, name) })
	}
	found := withHosts(named(slices.Clone(f.Node.Attachments.GetHosts())), named(l.knownHosts(v, f)))
	switch len(found) {
	case 0:
		return nil, fmt.Errorf("host %.60q %w", name, errUnknownHost)
	case 1:
		return found[0], nil
	}
	return nil, invalid("there are several hosts named %s; use one of the IDs %s and %s", name, found[0].HostId, found[1].HostId)
}

// withHosts appends the hosts that a list does not have yet.
func withHosts(list, more []*fsmpb.Attachment) []*fsmpb.Attachment {
	for _, other := range more {
		if !slices.ContainsFunc(list, func(a *fsmpb.Attachment) bool { return fsm.IsHost(a, other.Host, other.HostId) }) {
			list = append(list, other)
		}
	}
	return list
}

// knownHosts returns the hosts that have run a target daemon, take part in high availability, or
// hold a volume. A host may be listed several times.
func (l *Leader) knownHosts(v *fsm.View, f *fsm.File) (hosts []*fsmpb.Attachment) {
	for _, h := range v.Hosts() {
		hosts = append(hosts, l.hosts.record(hostKey{h.Name, h.Id}))
	}
	for _, n := range v.ServingNodes() {
		shown := n.Settings.GetName()
		hosts = append(hosts, &fsmpb.Attachment{Host: cmp.Or(v.Host(n.Id).GetName(), shown), HostId: n.Id, Shown: shown})
	}
	if h := f.Node.Holder; h != nil && !yields(h) {
		hosts = append(hosts, l.hosts.record(hostKey{h.Host, h.HostId}))
	}
	return hosts
}
