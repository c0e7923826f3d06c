package meta

import (
	"bytes"
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/catalog"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/trust/transport"
)

const (
	// presentInterval is how often a follower reports to the leader. Without a vote, it uses
	// joiningInterval for the first joiningPeriod after its start.
	presentInterval = time.Second
	joiningInterval = 200 * time.Millisecond
	joiningPeriod   = time.Minute
	// upFor is how long after that it counts as up.
	upFor = 3 * time.Second
	// caughtUpRounds: so many times in a row a server must have had all that was committed one
	// round before, to be given a vote.
	caughtUpRounds = 2
)

// membership is the leader's knowledge of the metadata servers, in one term. Who is a member is in
// the state machine; Raft's configuration is made to follow that (members_reconcile.go), by one
// goroutine. What is heard from members is memory of this leader alone.
type membership struct {
	t      *term
	alive  context.Context // until the term ends
	began  time.Time
	kick   chan struct{} // there may be something to reconcile
	claims claimTable
	// joins serializes JoinMds, so that a limit on the number of members holds.
	joins sync.Mutex

	mu      sync.Mutex
	reports map[uint64]*memberReport
	copies  map[uint64]*copied
	excused map[uint64]time.Time // when each server was last in maintenance or in a shutdown
}

// copied is a server that says the number of one which is heard from at another address.
type copied struct {
	address     string
	first, last time.Time
}

// memberReport is what a server said of itself.
type memberReport struct {
	at        time.Time
	from      string // its address for the others
	behind    uint64 // entries it lacked
	goal      uint64 // what was committed then
	rounds    int    // how often in a row it had the goal of the round before
	load      *metapb.MdsLoad
	disk      *metapb.DiskSpace
	lag       lag
	receivers []string // of events
	// protection is the revision that it goes by, once it can prove who it is.
	protection     uint64
	machine        []byte // the node that it runs on
	host, hostName string
	standby        bool          // see JoinOptions
	clockOffset    time.Duration // by which its clock is ahead of the leader's; 0 if unknown
	stranded       int           // hosts that reach it, but not the leader
}

func newMembership(alive context.Context, t *term) *membership {
	return &membership{t: t, alive: alive, began: time.Now(), kick: make(chan struct{}, 1), reports: map[uint64]*memberReport{}, copies: map[uint64]*copied{},
		excused: map[uint64]time.Time{}}
}

func (m *membership) kicked() {
	retry.Wake(m.kick)
}

// PresentMds takes what a server says of itself, and tells it whether it is still a member.
func (m *membership) PresentMds(ctx context.Context, in *metapb.PresentMdsRequest) (*metapb.PresentMdsReply, error) {
	var have *fsmpb.Member
	err := m.t.View(func(v *fsm.View) (err error) {
		if name, id := v.Cluster(); !bytes.Equal(id, in.ClusterId) {
			return fmt.Errorf("this is cluster %s (%x), but metadata server %d belongs to cluster %x: %w", name, id, in.Id, in.ClusterId, fsm.ErrInvalid)
		}
		have, err = v.Member(in.Id)
		return err
	})
	switch {
	case errors.Is(err, fsm.ErrRemoved):
		return &metapb.PresentMdsReply{Removed: true}, nil
	case err != nil:
		return nil, leader.Status(err)
	}
	address, err := m.addressOf(have, in)
	if err != nil {
		return nil, leader.Status(err)
	}
	if have.Address != address || have.ClientAddress != in.ClientAddress || have.Version != in.Version || have.Level != in.Level {
		_, err := m.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{
			Id: have.Id, Address: address, ClientAddress: in.ClientAddress, Version: in.Version, Level: in.Level}}})
		if err != nil {
			return nil, leader.Status(err)
		}
	}
	m.note(in)
	m.kicked()
	out := &metapb.PresentMdsReply{Address: address, Padding: reportPadding}
	m.t.exchangeKey(in, out)
	return out, nil
}

// addressOf is where the others reach a server from now on: where it says, unless it is still heard
// from at another address. Then one of the two is a copy.
func (m *membership) addressOf(have *fsmpb.Member, in *metapb.PresentMdsRequest) (string, error) {
	if in.Address == have.Address || checkFixed(in.Address) != nil {
		return have.Address, nil
	}
	if consensus.ServerID(in.Id) == m.t.node.ID {
		return "", fmt.Errorf("metadata server %d is the leader at %s; the server at %s is a duplicate: %w", in.Id, have.Address, in.Address, fsm.ErrInvalid)
	}
	err := m.t.View(func(v *fsm.View) error {
		for _, other := range v.MetadataServers() {
			if other.Id != have.Id && other.Address == in.Address {
				return fmt.Errorf("metadata server %s already uses the address %s: %w", other.Id, in.Address, fsm.ErrInvalid)
			}
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if h := m.reports[in.Id]; h != nil && h.from != in.Address && time.Since(h.at) <= upFor || time.Since(m.began) <= upFor {
		if c := m.copies[in.Id]; c == nil || c.address != in.Address {
			m.copies[in.Id] = &copied{address: in.Address, first: time.Now()}
		}
		m.copies[in.Id].last = time.Now()
		return "", fmt.Errorf("metadata server %d may still be running at %s: %w", in.Id, have.Address, leader.ErrNotYet)
	}
	delete(m.copies, in.Id)
	return in.Address, nil
}

// duplicates are the metadata servers of which a copy runs, as a part of the cluster's health: they
// are heard from after the copy has come.
func (m *membership) duplicates(_ *fsm.View, add func(health.Condition)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, c := range m.copies {
		if h := m.reports[id]; h != nil && h.at.After(c.first) && time.Since(c.last) <= upFor {
			add(health.Condition{Code: catalog.MetadataServerDuplicate, Kind: health.MetadataServer, Object: strconv.FormatUint(id, 10),
				What: fmt.Sprintf("{is|are} running at %s, and a duplicate is running at %s", h.from, c.address)})
		}
	}
}

func (m *membership) note(in *metapb.PresentMdsRequest) {
	id, applied := in.Id, in.Applied
	committed := m.t.node.CommitIndex()
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.reports[id]
	if h == nil {
		h = &memberReport{goal: committed}
		m.reports[id] = h
	}
	if h.rounds++; applied < h.goal || time.Since(h.at) > upFor {
		h.rounds = 0
	}
	if time.Since(h.at) > upFor {
		h.lag = lag{}
	}
	h.lag.note(applied, committed, time.Duration(in.UnheardMs)*time.Millisecond)
	h.receivers, h.disk, h.host, h.hostName = in.Receivers, in.Disk, in.Host, in.HostName
	h.at, h.from, h.goal, h.load = time.Now(), in.Address, committed, in.Load
	h.protection, h.machine, h.standby, h.stranded = in.Protection, in.Node, in.Standby, int(in.Stranded)
	h.behind, h.clockOffset = committed-min(committed, applied), 0
	if in.NowUnixMs != 0 {
		h.clockOffset = time.Until(time.UnixMilli(in.NowUnixMs))
	}
}

// up tells whether the server was heard from lately; this server always is.
func (m *membership) up(id uint64) bool {
	if consensus.ServerID(id) == m.t.node.ID {
		return true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.reports[id]
	return h != nil && time.Since(h.at) <= upFor
}

func (m *membership) caughtUp(id uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.reports[id]
	return h != nil && h.rounds >= caughtUpRounds
}

// JoinMds gives a new metadata server its number. It becomes part of Raft when it has been started.
func (m *membership) JoinMds(ctx context.Context, in *metapb.JoinMdsRequest) (*metapb.JoinMdsReply, error) {
	if err := m.admissible(ctx, in); err != nil {
		return nil, err
	}
	if m.t.Verifying() { // only this server knows of that, and another may lead once it has joined
		return nil, leader.Status(fmt.Errorf("a metadata server cannot join until the recovered metadata is reconciled: %w", leader.ErrNotYet))
	}
	m.joins.Lock()
	defer m.joins.Unlock()
	if err := m.checkMaxMembers(in); err != nil {
		return nil, err
	}
	c := &fsmpb.JoinMember{Address: in.Address, ClientAddress: in.ClientAddress, Version: in.Version,
		Level: in.Level, Nonce: in.Nonce, Replaces: m.neverRun(in.Address)}
	r, err := m.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_JoinMember{JoinMember: c}})
	if err != nil {
		return nil, leader.Status(err)
	}
	out := &metapb.JoinMdsReply{Id: fsm.MemberNumber(r.(*fsmpb.Member).Id)}
	out.Key, _ = m.t.Key() // a leader that lacks it hands it over later
	if out.Protection, err = m.t.protection.now.Load().encode(); err != nil {
		return nil, leader.Status(err)
	}
	err = m.t.View(func(v *fsm.View) error {
		_, out.ClusterId = v.Cluster()
		out.ClientAddresses = clientAddresses(v)
		return nil
	})
	return out, leader.Status(err)
}

func clientAddresses(v *fsm.View) (out []string) {
	for _, member := range v.MetadataServers() {
		out = append(out, member.ClientAddress)
	}
	return out
}

// admissible checks name, password and addresses. A node that may be a metadata server (rights)
// need not know the password.
func (m *membership) admissible(ctx context.Context, in *metapb.JoinMdsRequest) error {
	var name string
	var password *fsmpb.Init
	err := m.t.View(func(v *fsm.View) error {
		name, _ = v.Cluster()
		password = v.Password()
		return nil
	})
	if _, proven := transport.PeerOf(ctx); proven {
		password = nil
	}
	switch {
	case err != nil:
		return leader.Status(err)
	case name != in.Cluster:
		return status.Errorf(codes.InvalidArgument, "this is cluster %s, not %s", name, in.Cluster)
	case password != nil && in.Password == "":
		return status.Errorf(codes.PermissionDenied, "cluster %s requires a password", name)
	case password != nil && !m.t.passwords.match(in.Password, password):
		return status.Errorf(codes.PermissionDenied, "wrong password for cluster %s", name)
	}
	if err := checkFixed(in.Address); err != nil {
		return leader.Status(fmt.Errorf("%w: %w", err, fsm.ErrInvalid))
	}
	if err := checkFixed(m.t.config.Address); err != nil {
		return status.Errorf(codes.FailedPrecondition, "metadata server %s cannot accept new members: %v", m.t.node.ID, err)
	}
	return nil
}

// checkFixed wants an address that others can be told.
func checkFixed(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || port == "0" {
		return fmt.Errorf("%q is not a fixed address in the form IP:PORT", address)
	}
	return nil
}

// neverRun returns the number of a member with the address that was never started, 0 if there is
// none: its folder is recreated.
func (m *membership) neverRun(address string) (number uint64) {
	inRaft := map[raft.ServerID]bool{}
	for _, s := range m.t.node.Servers() {
		inRaft[s.ID] = true
	}
	_ = m.t.View(func(v *fsm.View) error {
		for _, member := range v.MetadataServers() {
			if n := fsm.MemberNumber(member.Id); member.Address == address && !inRaft[raft.ServerID(member.Id)] && !m.up(n) {
				number = n
			}
		}
		return nil
	})
	return number
}

// passwords compares one password at a time: it costs much, on purpose.
type passwords struct{ mu sync.Mutex }

func (p *passwords) match(password string, want *fsmpb.Init) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	have, err := pbkdf2.Key(sha256.New, password, want.PasswordSalt, int(want.PasswordRounds), len(want.PasswordHash))
	return err == nil && subtle.ConstantTimeCompare(have, want.PasswordHash) == 1
}

// RemoveMds takes a metadata server out. It returns when Raft has let go of it.
func (m *membership) RemoveMds(ctx context.Context, in *metapb.RemoveMdsRequest) (*metapb.RemoveMdsReply, error) {
	if err := m.removable(ctx, in); err != nil {
		return nil, leader.Status(err)
	}
	if consensus.ServerID(in.Id) == m.t.node.ID {
		if err := m.t.node.TransferLeadership(); err != nil {
			return nil, status.Errorf(codes.Unavailable, "metadata server %d is the leader and cannot transfer leadership: %v", in.Id, err)
		}
		return nil, m.t.notLeader() // the client asks the new one
	}
	_, err := m.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_RemoveMember{RemoveMember: &fsmpb.RemoveMember{Id: in.Id}}})
	if err != nil {
		return nil, leader.Status(err)
	}
	m.kicked()
	return &metapb.RemoveMdsReply{}, leader.Status(m.gone(ctx, in.Id))
}

// removable refuses what would leave the cluster without a majority that is up.
func (m *membership) removable(ctx context.Context, in *metapb.RemoveMdsRequest) error {
	var members int
	err := m.t.View(func(v *fsm.View) error {
		members = len(v.MetadataServers())
		_, err := v.Member(in.Id)
		return err
	})
	switch {
	case err != nil:
		return err
	case members == 1:
		return fmt.Errorf("metadata server %d: %w: this would destroy the cluster", in.Id, fsm.ErrLastMember)
	case in.Force:
		return nil
	}
	left := electorate(m.probe(ctx, m.peers()), func(p peer) bool { return p.id != in.Id })
	if left.majorityUp() {
		return nil
	}
	if time.Since(m.began) < upFor {
		return status.Error(codes.Unavailable, "not all metadata servers have reported to the new leader yet")
	}
	return status.Errorf(codes.FailedPrecondition,
		"without metadata server %d, only %d of the %d remaining voters would be up, but a quorum is %d; start them or remove "+
			"the lost ones first, or force the removal",
		in.Id, left.up, left.voters, left.voters/2+1)
}

// gone waits until a server is out of Raft's configuration.
func (m *membership) gone(ctx context.Context, id uint64) error {
	for there := true; there; {
		there = false
		for _, s := range m.t.node.Servers() {
			there = there || s.ID == consensus.ServerID(id)
		}
		if !there {
			return nil
		}
		if err := retry.Sleep(ctx, goneRetry); err != nil {
			return err
		}
	}
	return nil
}

// goneRetry is between two looks at whether a server is gone.
const goneRetry = 20 * time.Millisecond

// list describes the metadata servers.
func (m *membership) list() (out []*metapb.Mds) {
	configured, voters := map[raft.ServerID]raft.Server{}, m.t.node.Voters()
	for _, s := range m.t.node.Servers() {
		configured[s.ID] = s
	}
	_ = m.t.View(func(v *fsm.View) error {
		members := v.MetadataServers()
		record := fsm.Votes(v)
		wanted := max(wantedVoters, int(record.Wanted))
		votesPending := len(members) >= wanted && voters < wanted
		for _, member := range members {
			out = append(out, m.describe(member, configured[raft.ServerID(member.Id)], record, votesPending))
		}
		return nil
	})
	return out
}

// describe lists a standby server as joining while votesPending, because it is about to get a vote.
func (m *membership) describe(member *fsmpb.Member, s raft.Server, record *fsmpb.Votes, votesPending bool) *metapb.Mds {
	d := &metapb.Mds{Id: fsm.MemberNumber(member.Id), Address: member.Address, ClientAddress: member.ClientAddress, Version: member.Version}
	if raft.ServerID(member.Id) == m.t.node.ID {
		d.Leader, d.State, d.Load = true, metapb.Mds_AVAIL, m.t.load.Measure()
		return d
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.reports[d.Id]
	up := h != nil && time.Since(h.at) <= upFor
	d.Nonvoter = s.ID == "" || s.Suffrage != raft.Voter
	switch {
	case up && !d.Nonvoter:
		d.State = metapb.Mds_AVAIL
	case up && s.ID != "" && (h.standby || slices.Contains(record.Standbys, d.Id)) && !votesPending:
		d.State = metapb.Mds_STANDBY
	case up || s.ID == "":
		d.State = metapb.Mds_JOINING
	case time.Since(m.began) > upFor:
		d.State = metapb.Mds_UNAVAIL
	}
	if up {
		d.Load, d.Behind = h.load, h.behind
	}
	return d
}
