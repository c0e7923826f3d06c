package sessions

import (
	"time"

	"pstorage/meta/chunks/chunkset"
	"pstorage/meta/fsm"
)

// causes are the levels with which a server lists its unverified replicas.
var causes = [...]Health{ProcessDied, MachineDied, Outdated}

// unusableRetry is the time after a server's last failure as a last resort until its replicas are
// tried again, because an I/O error may pass. Other members have their turn meanwhile.
const unusableRetry = time.Minute

// Crash describes an unverified replica. Unlike its Health, it outlasts reports of damage, because
// such a replica can be neither repaired nor served until it is cleared.
type Crash struct {
	Cause    Health // one of causes; Sound: the replica is not unverified
	Unusable bool   // its clearing has recently failed even as a last resort
}

// Crash returns why the server's replica of a chunk is unverified.
func (s *Session) Crash(k fsm.ChunkKey) Crash {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unusable.Len() > 0 && time.Since(s.unusableAt) >= unusableRetry {
		s.unusable = chunkset.Set{}
	}
	for i, cause := range causes {
		if s.crashed[i].Has(k) {
			return Crash{cause, s.unusable.Has(k)}
		}
	}
	return Crash{}
}

// MayBeCleared reports whether the replica is unverified, and can still become a source.
func (c Crash) MayBeCleared() bool { return c.Cause != Sound && !c.Unusable }

// Age returns how long ago the server attached.
func (s *Session) Age() time.Duration { return time.Since(s.created) }

// Unusable records that an unverified replica cannot be cleared for now.
func (s *Session) Unusable(k fsm.ChunkKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mark(k, Missing)
	s.unusable.Add(k)
	s.unusableAt = time.Now()
}

// Refused records that an unverified replica has failed to catch up, unless worse is known.
func (s *Session) Refused(k fsm.ChunkKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unsound[ProcessDied].Has(k) || s.unsound[MachineDied].Has(k) {
		s.mark(k, Unreadable)
	}
}

// Cleared records that a replica is no longer unverified. Clearing does not repair all damage.
func (s *Session) Cleared(k fsm.ChunkKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mark(k, Sound); s.Damaged.Has(k) {
		s.mark(k, Corrupt)
	}
}

// markCrash follows a change of a replica's health. Called with mu held.
func (s *Session) markCrash(k fsm.ChunkKey, level Health) {
	for i, cause := range causes {
		switch level {
		case cause:
			s.crashed[i].Add(k)
		case Sound:
			s.crashed[i].Remove(k)
			s.unusable.Remove(k)
		}
	}
}
