package meta

import (
	"context"
	"strconv"

	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/services/backups"
	"pstorage/meta/services/ha"
	"pstorage/meta/services/hosts"
	"pstorage/meta/services/targets"
	"pstorage/meta/services/trash"
)

// leading has what exists only while this server leads.
type leading struct {
	*leader.Leader
	members *membership
	targets *targets.Service
	ha      *ha.Service
	backups *backups.Service
	hosts   *hosts.Service
	trash   *trash.Collector
	end     context.CancelFunc
}

// leadership is the server as the service of its node.
type leadership struct{ *Server }

// Begin implements consensus.Service. It commits this server's record, and begins to lead.
func (s leadership) Begin(ctx context.Context, elected *consensus.Term) error {
	t := &term{Server: s.Server, Term: elected}
	if err := t.View(t.clock.resume); err != nil {
		return err
	}
	if err := s.introduce(ctx, t); err != nil {
		return err
	}
	alive, end := context.WithCancel(ctx)
	t.members = newMembership(alive, t)
	t.members.certify() // a script may ask a new cluster for a token with its first request
	go t.members.run()
	l := leader.New(t, s.log)
	served := targets.New(l, s.log)
	served.Start(alive, termClock{t})
	l.Watch(served.Duplicates)
	l.Watch(t.members.duplicates)
	l.Watch(t.members.votingConditions(t.members.lagging))
	l.Watch(t.members.votingConditions(t.members.fullDisks))
	l.Watch(t.members.unequalReceivers)
	l.Watch(t.copies.conditions)
	l.Watch(t.oldPrograms.conditions)
	l.Watch(t.members.authorityConditions)
	l.Watch(func(v *fsm.View, add func(health.Condition)) {
		if source := s.consoleHealth.Load(); source != nil {
			(*source)(v, add)
		}
	})
	l.Watch(served.Failures)
	deciding := ha.New(l, served.Changed, s.log)
	deciding.FollowInitiators(served)
	l.Watch(deciding.Conditions)
	machines := hosts.New(l, memberControl{t.members}, deciding, s.log)
	l.Watch(machines.Conditions)
	go machines.Run(alive)
	scheduled := backups.New(l)
	l.Watch(scheduled.Conditions)
	delivery := events.NewDelivery(l, s.config.Receivers)
	l.Watch(delivery.Conditions)
	go delivery.Run(alive)
	collector := trash.NewCollector(l, termClock{t}, s.log)
	go collector.Run(alive)
	s.leader.Store(&leading{l, t.members, served, deciding, scheduled, machines, collector, end})
	l.Report(events.Event{Code: "leader-changed", Objects: []string{strconv.FormatUint(s.identity.Node, 10)},
		What: "{is|are} now the leader, at " + s.ClientAddr()})
	s.log.Info("leads", "term", t.Number(), "clients", s.ClientAddr())
	return nil
}

// End implements consensus.Service.
func (s leadership) End() {
	if l := s.leader.Swap(nil); l != nil {
		l.end()
		l.Close()
		l.ha.Wait()
		s.log.Info("leadership lost")
	}
}

// handOver passes leadership to another server, so that clients need not wait for an election.
func (s *Server) handOver() {
	if s.node == nil || !s.node.Leads() || s.node.Voters() < 2 {
		return
	}
	select {
	case <-s.failed:
		return
	default:
	}
	if err := s.node.TransferLeadership(); err != nil {
		s.log.Info("leadership transfer failed", "error", err)
	}
}

// introduce commits the cluster's name, once, and this server's client address if that has changed.
func (s *Server) introduce(ctx context.Context, t *term) error {
	var named, known, removed bool
	me := &fsmpb.SetMember{Id: string(s.node.ID), Address: s.config.Address, ClientAddress: s.ClientAddr(), Version: s.config.Version, Level: s.level()}
	err := t.View(func(v *fsm.View) error {
		_, id := v.Cluster()
		named = id != nil
		_, err := v.Member(s.identity.Node)
		removed = isRemoved(err)
		for _, m := range v.MetadataServers() {
			known = known || m.Id == me.Id && m.Address == me.Address && m.ClientAddress == me.ClientAddress && m.Version == me.Version && m.Level == me.Level
		}
		return nil
	})
	if err == nil && !named {
		i := s.identity
		_, err = t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_Init{Init: &fsmpb.Init{Cluster: i.Cluster, ClusterId: i.ClusterID[:],
			PasswordSalt: i.PasswordSalt, PasswordHash: i.PasswordHash, PasswordRounds: i.PasswordRounds, Level: s.level()}}})
	}
	if err == nil {
		err = t.yieldToOldMembers(ctx)
	}
	if err == nil && !known && !removed {
		_, err = t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetMember{SetMember: me}})
	}
	if err == nil {
		err = t.leaveOldLevels(ctx)
	}
	if err == nil {
		err = t.introduceKey(ctx)
	}
	if err == nil {
		err = t.setNetworks(ctx)
	}
	return err
}

// proverPeers implements consensus.Peers.
type proverPeers struct{ *Server }

func (p proverPeers) Addresses() []string { return p.others() }

func (p proverPeers) Ask(ctx context.Context, address string) (*metapb.MembersReply, error) {
	return client.Ask(ctx, address, p.reach()...)
}
