package replication

// Prune implements search.System. It removes from a state what can make no difference any more, so
// that states which differ only in that are explored once.
func (m *Model) Prune(s *State) {
	for k := range s.net {
		if s.net[k].id != 0 && m.isLate(s, &s.net[k]) {
			s.net[k] = message{}
		}
	}
	for i := range s.clients {
		if c := &s.clients[i]; c.phase != idle && c.write == 0 && !c.flushing && s.isFencedOff(c.epoch) {
			*c = client{}
		}
	}
	if int(s.used.power) >= m.Power {
		s.forgetSyncs(m.Snapshots || m.Losses || s.mayLoseWrites() || int(s.used.restores) < m.Restores || s.lacks)
	}
	if int(s.used.rebuilds) >= m.Rebuilds && s.rebuild.phase == noRebuild {
		s.reconciled = 0
	}
}

// mayLoseWrites reports whether a member that has lost power may still become the source.
func (s *State) mayLoseWrites() bool {
	for j, v := range s.servers {
		if s.insync.has(j) && v.unverified == machineDied {
			return true
		}
	}
	return false
}

// isLate reports whether a message will never be applied, as epochs and versions only rise.
func (m *Model) isLate(s *State, msg *message) bool {
	v := &s.servers[msg.to]
	return msg.epoch < v.fence || msg.version < v.version && !m.off(R2version)
}

// isFencedOff reports whether every server refuses all requests of a holder with that epoch. A
// server with a stale replica has to prepare first, and then has the current epoch.
func (s *State) isFencedOff(epoch uint8) bool {
	for j := range s.servers {
		if v := &s.servers[j]; v.role != stale && v.fence <= epoch {
			return false
		}
	}
	return true
}

// forgetSyncs treats all written data as synced, if no operating system can crash any more.
func (s *State) forgetSyncs(flushes bool) {
	for j := range s.servers {
		v := &s.servers[j]
		v.synced, v.logSynced = v.value, v.log
	}
	if flushes {
		return // flushes still matter: for snapshots, for reports of losses, or as a source or restored metadata may lose unflushed data
	}
	s.safe = s.floor
	for i := range s.clients {
		c := &s.clients[i]
		c.dirty, c.round, c.flushing, c.target = 0, 0, false, 0
		c.changed, c.needsAll = false, false
	}
}
