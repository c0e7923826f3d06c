package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"pstorage/meta/chunks/topology"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/monitoring/events"
)

// # Moving a vote
//
// A standby takes the vote of a server that has been down for mds.wd.offline_tout, in three steps:
//
//  1. The state records the number of voters, and that the dead server is a standby from now on.
//  2. The dead server is demoted. The live voters were a quorum, and still are.
//  3. The standby is promoted.
//
// Promoting first would make the quorum depend on the standby. After an interruption, any leader
// promotes any standby until there are as many voters as recorded.

// voterDomains are the failure domains of metadata servers, the smallest first.
var voterDomains = []string{topology.Host, topology.Rack, topology.Row, topology.Room}

// assess adds to the peers what decides whether their votes move.
func (m *membership) assess(v *fsm.View, peers []peer) {
	timeout, demoted := config.Parse(v.Config()).OfflineAfter, fsm.Votes(v).Standbys
	absent := fsm.Shutdown(v).GetMembers()
	for _, a := range v.Absences().Hosts {
		absent = append(absent, a.Members...)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range peers {
		p := &peers[i]
		p.standby = p.standby || slices.Contains(demoted, p.id)
		if p.absent = slices.Contains(absent, p.id); p.absent {
			m.excused[p.id] = time.Now()
		}
		down := min(time.Since(m.began), time.Since(m.excused[p.id]))
		if h := m.reports[p.id]; h != nil && !p.self {
			down, p.lagging = min(down, time.Since(h.at)), h.lag.length(h.at) >= lagTime
		}
		p.dead = !p.up && down > max(timeout, upFor)
	}
	if slices.ContainsFunc(peers, peer.ready) {
		locate(v, peers)
	}
}

// locate takes each server's location from the chunk servers on its host. A witness has none, and
// counts as standing alone.
func locate(v *fsm.View, peers []peer) {
	servers := v.Servers()
	for i := range peers {
		member, _ := v.Member(peers[i].id) // nil if it was removed
		alone := fmt.Sprint("mds ", peers[i].id)
		peers[i].place = topology.Place{Host: cmp.Or(member.GetHost(), alone), Location: alone}
		if at := slices.IndexFunc(servers, func(s *fsmpb.Server) bool { return !s.Dropped && s.Host == peers[i].place.Host }); at >= 0 {
			peers[i].place.Location = servers[at].Location
		}
	}
}

// neighbors counts the voters in a server's failure domain of each kind, except the dead ones.
func neighbors(peers []peer, p peer) (counts []int) {
	for _, kind := range voterDomains {
		shares := func(o peer) bool { return !o.dead && o.place.Domain(kind) == p.place.Domain(kind) }
		counts = append(counts, electorate(peers, shares).voters)
	}
	return counts
}

// candidates returns the servers that can be given a vote, the best first.
func candidates(peers []peer) []peer {
	ready := slices.DeleteFunc(slices.Clone(peers), func(p peer) bool { return !p.ready() })
	rank := func(p peer) []int {
		if p.absent {
			return []int{len(peers)}
		}
		return neighbors(peers, p)
	}
	slices.SortStableFunc(ready, func(a, b peer) int { return slices.Compare(rank(a), rank(b)) })
	return ready
}

// survivesLossOf reports whether a quorum remains without any one failure domain of a kind.
func survivesLossOf(kind string, voters []peer) bool {
	count := map[string]int{}
	for _, p := range voters {
		if count[p.place.Domain(kind)]++; count[p.place.Domain(kind)] > (len(voters)-1)/2 {
			return false
		}
	}
	return true
}

// replaceDead returns the move of a dead server's vote, if that is safe. A vote never moves back,
// so it does not move to where it would make a failure domain indispensable.
func replaceDead(peers []peer) change {
	voters := slices.DeleteFunc(slices.Clone(peers), func(p peer) bool { return !p.voter })
	working := electorate(peers, func(p peer) bool { return !p.lagging }).up
	if working <= len(voters)/2 {
		return change{}
	}
	for i, dead := range voters {
		if !dead.dead {
			continue
		}
		for _, heir := range candidates(peers) {
			after := slices.Replace(slices.Clone(voters), i, i+1, heir)
			weakens := func(kind string) bool { return survivesLossOf(kind, voters) && !survivesLossOf(kind, after) }
			if !heir.absent && !heir.lagging && !slices.ContainsFunc(voterDomains, weakens) {
				return change{kind: moveVote, peer: dead, heir: heir}
			}
		}
	}
	return change{}
}

// votes returns an empty record if this leader is ending.
func (m *membership) votes() *fsmpb.Votes {
	record := &fsmpb.Votes{}
	_ = m.t.View(func(v *fsm.View) error { record = fsm.Votes(v); return nil })
	return record
}

func (m *membership) setVotes(record *fsmpb.Votes) error {
	_, err := m.t.Propose(m.alive, &fsmpb.Command{Command: &fsmpb.Command_SetVotes{SetVotes: record}})
	return err
}

func (m *membership) moveVote(dead, heir peer) error {
	record := m.votes()
	record.Wanted = max(record.Wanted, uint32(m.t.node.Voters()))
	if !slices.Contains(record.Standbys, dead.id) {
		record.Standbys = append(record.Standbys, dead.id)
	}
	if err := m.setVotes(record); err != nil {
		return err
	}
	if err := m.t.node.Demote(consensus.ServerID(dead.id)); err != nil {
		return err
	}
	if err := m.t.node.SetServer(consensus.ServerID(heir.id), heir.address, true); err != nil {
		return err
	}
	if l := m.t.leader.Load(); l != nil {
		l.Report(events.Event{Code: "metadata-server-demoted", Objects: []string{strconv.FormatUint(dead.id, 10)},
			What: fmt.Sprintf("{has|have} been down for too long, so metadata server %d has taken the vote", heir.id)})
	}
	return nil
}

// settleVotes forgets the number of voters once it is restored, so that rm-mds can lower it.
func (m *membership) settleVotes(record *fsmpb.Votes) {
	if record.Wanted == 0 || m.t.node.Voters() < int(record.Wanted) {
		return
	}
	if err := m.setVotes(&fsmpb.Votes{Standbys: record.Standbys}); err != nil {
		m.t.log.Warn("cannot record that a vote has moved", "error", err)
	}
}
