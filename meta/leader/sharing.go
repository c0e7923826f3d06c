package leader

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"

	"pstorage/internal/reason"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

// forwarderTimeout is how long a front end counts as forwarding after it last asked about the
// lease. It asks three times in that period.
const forwarderTimeout = 1500 * time.Millisecond

// errBarred means that the attachments do not allow the client's host to open the volume.
var errBarred = errors.New("not attached")

// admit checks whether a client's host may open a volume (R19admit, R19since). A read-only open,
// such as the one for a snapshot of an idle volume, changes nothing and is always allowed.
func (l *Leader) admit(f *fsm.File, in *metapb.OpenRequest) error {
	host := l.hosts.label(hostKey{in.Client.Host, in.Client.HostId})
	a := fsm.AttachmentOf(f.Node, in.Client.Host, in.Client.HostId)
	switch {
	case in.Since != nil && (f.Node.ReplacedBy != 0 || f.Node.Removed):
		return fmt.Errorf("%s: %w", f.Path, fsm.ErrNotFound)
	case in.ReadOnly, l.LeftOut().Has(rules.R19admit):
	case len(f.Node.Mirror) > 0 && len(in.Incoming) > 0: // any host may receive a point, while no user can open the volume
	case a.GetState() != fsmpb.Attachment_ATTACHED, in.Since != nil && a.GetFenced() > *in.Since:
		return fmt.Errorf("%s is %w to host %s, which was detached from it; run pstorage attach to use it there", f.Path, errBarred, host)
	case in.Since != nil: // only a detachment ends a use that was admitted
	case a.GetReadOnly() && !in.Forwards:
		return fmt.Errorf("%s is %w to host %s for writing", f.Path, errBarred, host)
	case a == nil && !f.Serving.MultiAttach && len(attachedHosts(f)) > 0:
		return fmt.Errorf("%s is %w to host %s, only to %s; run pstorage attach to use it there", f.Path, errBarred, host, strings.Join(attachedHosts(f), ", "))
	}
	return nil
}

func attachedHosts(f *fsm.File) (names []string) {
	for _, a := range f.Node.Attachments.GetHosts() {
		if a.State == fsmpb.Attachment_ATTACHED {
			names = append(names, labelOf(a))
		}
	}
	return names
}

// isShared reports whether several front ends may serve a volume at once.
func isShared(v *fsm.View, f *fsm.File) bool {
	return info(f).Reach() != metapb.OneFrontEnd && !v.MovesByItself(f)
}

// route answers an admitted front end that cannot get the lease: with the holder's address if it
// may forward there, and otherwise with the refusal that it is given.
func (l *Leader) route(in *metapb.OpenRequest, refusal error) error {
	var f *fsm.File
	var shared bool
	if err := l.View(func(v *fsm.View) (err error) {
		if f, err = toOpen(v, in); err == nil {
			shared, err = in.Since != nil || isShared(v, f), l.admit(f, in) // the reply's revision must be an admitted one
		}
		return err
	}); err != nil || !shared {
		return cmp.Or(err, refusal)
	}
	l.sharing.noteForwarder(f.ID, in.Client)
	route := &metapb.Route{File: info(f), Address: l.sharing.reportOf(f).address, Protection: l.Protection(), Renewable: true}
	if in.Since != nil && route.Address == "" { // Open has nudged for a new client. A nudge makes the holder renew all its leases
		l.nudge(f)
	}
	return detailed(codes.FailedPrecondition, refusal, route)
}

// detailed returns a gRPC error with the reasons of its cause, and one more detail.
func detailed(code codes.Code, cause error, detail protoadapt.MessageV1) error {
	base := status.New(code, cause.Error()).Proto()
	base.Details = reason.Status(cause).Proto().GetDetails()
	s, err := status.FromProto(base).WithDetails(detail)
	if err != nil {
		return err
	}
	return s.Err()
}

// nudge asks the holder to renew its lease now, and to close the volume once it has no users.
func (l *Leader) nudge(f *fsm.File) {
	if h := f.Node.Holder; h != nil && !yields(h) {
		time.AfterFunc(RenewEvery, l.snapshots.Release(h.Id, f.ID))
	}
}

// sharing has what front ends have recently reported about shared volumes.
type sharing struct {
	mu         sync.Mutex
	holders    map[uint64]holderReport
	forwarders map[uint64][]forwarder
	nextSweep  time.Time
}

type holderReport struct {
	epoch     uint64 // 0: there is no report
	address   string
	confirmed *uint64 // metapb.Held.Attachments
	lastSeen  time.Time
}

type forwarder struct {
	host     hostKey
	lastSeen time.Time
}

func (f forwarder) expired() bool { return time.Since(f.lastSeen) >= forwarderTimeout }

// lock locks the tables, and deletes outdated entries at intervals.
func (s *sharing) lock() {
	s.mu.Lock()
	if s.holders == nil {
		s.holders, s.forwarders = map[uint64]holderReport{}, map[uint64][]forwarder{}
	}
	if time.Now().Before(s.nextSweep) {
		return
	}
	s.nextSweep = time.Now().Add(LeaseTime)
	maps.DeleteFunc(s.holders, func(_ uint64, r holderReport) bool { return time.Since(r.lastSeen) > LeaseTime })
	maps.DeleteFunc(s.forwarders, func(_ uint64, list []forwarder) bool { return list[len(list)-1].expired() })
}

func (s *sharing) noteForwarder(file uint64, c *metapb.Client) {
	s.lock()
	defer s.mu.Unlock()
	host := hostKey{c.Host, c.HostId}
	others := slices.DeleteFunc(s.forwarders[file], func(f forwarder) bool { return f.host == host || f.expired() })
	s.forwarders[file] = append(others, forwarder{host, time.Now()})
}

// forwardersOf returns the hosts that forward requests for a file.
func (s *sharing) forwardersOf(file uint64) (hosts []hostKey) {
	s.lock()
	defer s.mu.Unlock()
	for _, f := range s.forwarders[file] {
		if !f.expired() {
			hosts = append(hosts, f.host)
		}
	}
	return hosts
}

// noteRenewal records what a holder reports about its shared volumes, and marks in the reply those
// to which other front ends want to forward.
func (s *sharing) noteRenewal(in *metapb.RenewRequest, out *metapb.RenewReply) {
	s.lock()
	defer s.mu.Unlock()
	shared := map[uint64]bool{}
	for _, f := range out.Changed {
		if list := s.forwarders[f.Id]; len(list) > 0 && !list[len(list)-1].expired() {
			f.Sharing = cmp.Or(f.Sharing, &metapb.Sharing{})
			f.Sharing.Forwarded = true
		}
		if f.Sharing != nil {
			shared[f.Id] = true
		}
	}
	for _, h := range in.Held {
		if shared[h.File] {
			s.holders[h.File] = holderReport{h.Epoch, in.ForwardAddress, h.Attachments, time.Now()}
		}
	}
}

// reportOf returns the last report of a file's current holder, if there is one.
func (s *sharing) reportOf(f *fsm.File) holderReport {
	s.lock()
	defer s.mu.Unlock()
	if r := s.holders[f.ID]; r.epoch == f.Node.Epoch && f.Node.Holder != nil {
		return r
	}
	return holderReport{}
}
