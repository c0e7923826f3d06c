package sim

import "time"

// Scripts in which a replica that is kept or asked has older data, which must not become current.

// olderBesideSource: two members lose acknowledged writes with their power, and catch up with the
// third. That one then fails.
func olderBesideSource(s *stage) {
	v := s.volumes[0]
	s.prepared(v, 0)
	s.bypass.Store(new(true))
	a, m := s.open(v, nil), s.members(v, 0)
	a.does(a.writes(0, few...))
	a.dies(true)
	packStage{s, v}.restart(true, m[1:]...)
	time.Sleep(known)
	s.lacks(m[0])
	s.readsFrom(v, m[1])
	s.need(m[0].back())
}

// outdatedFormerMember: the only member has a corrupt block, and a former one returns with the
// version before it.
func outdatedFormerMember(s *stage) {
	v := s.volumes[1]
	s.stopScrubs()
	a := s.open(v, nil)
	a.does(a.writes(0, few...), a.flush)
	m := s.members(v, 0)
	s.lacks(m[1])
	a.does(a.writes(0, few...), a.flush)
	s.diskFaults.Store(true)
	s.losses.gone[v.path] = true
	s.rotAt(m[0], v, few[0])
	a.does(a.reads(0, few[0]))
	a.closes()
	s.need(m[1].back())
	s.within(3*time.Minute, "the chunk is rebuilt", func() bool { return len(s.record(v, 0).Insync) == 2 })
	a = s.open(v, nil)
	a.does(a.reads(0, few...), a.writes(0, few...), a.flush)
	a.closes()
}
