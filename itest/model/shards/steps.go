package shards

import "pstorage/itest/model/search"

// stepFunc adds a step if it is possible.
type stepFunc func(possible bool, label search.Label, change func(*state))

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(possible bool, label search.Label, change func(*state)) {
		if possible {
			out = append(out, search.Step[state]{Label: label, Next: *s})
			change(&out[len(out)-1].Next)
		}
	}
	for n := range uint8(maxJobs) {
		m.planSteps(s, n, step)
		m.jobSteps(s, n, step)
	}
	for number := range uint8(len(s.files)) {
		f := s.files[number]
		step(f.doomed, search.Say("host %d removes its old copy of shard %d", f.host, f.shard), func(s *state) { m.remove(s, number) })
	}
	s.failureSteps(step)
	step(!s.restored, search.Say("the metadata is recovered from an old copy"), m.restore)
	step(true, search.Say("the chunk loses all replicas, and is recreated"), m.recreate)
	mayExist := func(f file) bool { return f.content != failed && (!s.offline[f.host] || m.Without != ShardLost) }
	step(s.count(mayExist) < dataShards, search.Say("the leader declares the pack lost"), func(s *state) { s.declaredLost = true })
	return out
}

// recreate leaves the pack without a replica that uses it.
func (m *Model) recreate(s *state) {
	for _, number := range s.record {
		s.files[number].doomed = s.files[number].doomed || m.Without == ShardKeep
	}
}

// free reports whether a host has none of the pack's other shards.
func (s *state) free(host, shard uint8) bool {
	return s.count(func(f file) bool { return f.host == host && f.shard != shard }) == 0
}

func (m *Model) planSteps(s *state, n uint8, step stepFunc) {
	if s.jobs[n].step != plan || n > 0 && s.jobs[n-1].step == plan {
		return
	}
	for shard := range uint8(shardCount) {
		for host := range uint8(hosts) {
			step(s.free(host, shard), search.Say("job %d is to put shard %d on host %d", n, shard, host), func(s *state) {
				s.jobs[n], s.files[shardCount+n] = job{write, s.record[shard]}, file{shard: shard, host: host}
			})
		}
	}
}

func (m *Model) jobSteps(s *state, n uint8, step stepFunc) {
	j, number := s.jobs[n], shardCount+n
	f := s.files[number]
	if j.step == sync || j.step == commit {
		step(!f.doomed, search.Say("the leader orders the removal of the shard of job %d", n), func(s *state) {
			if s.files[number].doomed = true; m.Without != ShardSweep {
				s.jobs[n] = job{step: ended}
			}
		})
	}
	switch j.step {
	case write:
		for _, w := range []struct {
			label   string
			content uint8
		}{{"job %d writes its shard", intact}, {"job %d writes a wrong shard", wrong}} {
			step(true, search.Say(w.label, n), func(s *state) { s.files[number].content, s.jobs[n].step = w.content, sync })
		}
	case sync:
		verified := f.content == intact || f.content == wrong && m.Without == ShardVerify
		step(verified, search.Say("job %d syncs and verifies its shard", n), func(s *state) {
			s.files[number].durable, s.jobs[n].step = m.Without != ShardDurable, commit
			if m.Without == ShardRelease {
				s.files[j.replaces].doomed = true
			}
		})
	case commit:
		allowed := s.record[f.shard] == j.replaces && (s.free(f.host, f.shard) || m.Without == ShardDomain)
		step(allowed, search.Say("the leader commits the shard of job %d", n), func(s *state) {
			s.record[f.shard], s.files[j.replaces].doomed, s.jobs[n] = number, true, job{step: ended}
		})
	}
}

// restore recovers the metadata from a copy of the start. The servers report their complete copies
// after all earlier orders have ended. The newest takes the place of a recorded one that is
// missing, whichever failure domain it is in.
func (m *Model) restore(s *state) {
	s.record, s.restored = [shardCount]uint8{0, 1, 2}, true
	for number := uint8(shardCount); int(number) < len(s.files); number++ {
		f := s.files[number]
		if f.content == intact && f.durable && s.files[f.shard].content != intact && m.Without != ShardFound {
			s.record[f.shard] = number
		}
	}
	for i := range s.files {
		f := &s.files[i]
		recorded := s.record[f.shard] == uint8(i)
		if f.doomed = !recorded && f.content != missing; recorded && f.content == missing {
			f.content = failed
		}
	}
	for i := range s.jobs {
		if s.jobs[i].step != plan {
			s.jobs[i] = job{step: ended}
		}
	}
}

func (m *Model) remove(s *state, number uint8) {
	old := s.files[number]
	for i, f := range s.files {
		if uint8(i) == number || m.Without == ShardName && f.shard == old.shard && f.host == old.host {
			s.files[i] = file{shard: f.shard, host: f.host}
		}
	}
}

func (s *state) failureSteps(step stepFunc) {
	// A failure also counts as unrepaired while a job can still commit a copy that it has hit.
	// So does the loss of the metadata, while it has left two shards on one host.
	repaired := !s.restored || s.count(func(f file) bool { return !s.free(f.host, f.shard) }) == 0
	for number, f := range s.files {
		pending := number >= shardCount && s.jobs[number-shardCount].step != ended
		if f.content == failed && (pending || s.record[f.shard] == uint8(number)) {
			repaired = false
		}
	}
	for host := range uint8(hosts) {
		step(repaired && s.faults < maxFaults, search.Say("host %d loses its disks", host), func(s *state) {
			s.faults++
			for i := range s.files {
				if f := &s.files[i]; f.host == host && f.content != missing {
					f.content = failed
				}
			}
		})
		step(s.offline == [hosts]bool{}, search.Say("host %d goes offline", host), func(s *state) { s.offline[host] = true })
	}
	step(!s.powerCut, search.Say("the power fails"), func(s *state) {
		s.powerCut = true
		for i := range s.files {
			if f := &s.files[i]; !f.durable && f.content != failed {
				f.content = missing
			}
		}
	})
}
