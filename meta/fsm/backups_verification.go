package fsm

import (
	"cmp"
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

// verificationLevel: the state has the IDs of scheduled backups, and the results of verifications.
const verificationLevel = 13

// expectBackup notes a schedule's new backup, which replaces a damaged one. The backup before it is
// still expected, because it may have vanished since the last verification.
func expectBackup(s *fsmpb.ScheduledBackup, id string, position uint64) {
	if s.Position == 0 {
		s.First = position
	}
	if s.Previous = s.Id; s.Damage != "" {
		s.Previous = ""
	}
	s.Id, s.Damage = id, ""
}

// recordVerification stores a part of the result of a verification. Each part can be repeated.
func (repositories repositoryTable) recordVerification(r *fsmpb.BackupRepository, c *fsmpb.RecordPrune) error {
	result, state := c.Verification, cmp.Or(r.Verification, &fsmpb.Verification{})
	if done := result.Pass.GetDone(); len(result.Backups) > MaxBackupResults || !(done >= 0 && done < 1) {
		return fmt.Errorf("a verification can report at most %d backups at once, and a progress below 1: %w", MaxBackupResults, ErrInvalid)
	}
	for _, b := range result.Backups {
		if f := repositories.tx.backedUp(b.Uuid); f != nil && f.Node.Backups != nil {
			recordVerified(f.Node, b, c)
			repositories.tx.putNode(f.ID, f.Node)
		}
	}
	if f := result.Findings; f != nil {
		worse := f.Damaged > state.Damaged || f.Problem != "" && state.Problem == ""
		if worse || f.Vanished {
			state.Found = c.Present
		}
		state.Damaged, state.Problem = f.Damaged, BackupText(f.Problem)
	}
	if locks := result.Locks; locks != nil {
		state.LockedUntil, state.Renew = locks.Until, locks.Renew
	}
	if c.Position > state.Position { // otherwise a job that was planned no earlier has succeeded
		state.Pass = cmp.Or(result.Pass, state.Pass)
		if result.Ended {
			state.Error = BackupText(c.Error)
		}
		if result.Ended && c.Error == "" {
			state.Position, state.Time = c.Position, c.Now
		}
	}
	r.Verification = state
	repositories.put(r)
	return nil
}

// recordVerified updates a volume's records. Damage counts only if no newer backup has replaced the
// damaged one meanwhile.
func recordVerified(n *fsmpb.Node, b *fsmpb.VerificationResult_Backup, c *fsmpb.RecordPrune) {
	last, damage := n.Backups, BackupText(b.Damage)
	if s := ScheduledBackupOf(n, b.Schedule); s != nil {
		if cmp.Or(s.Id, last.Id) == b.Id {
			s.Damage, s.Previous = damage, ""
		}
		if damage == "" {
			s.Verified = c.Now
		}
	}
	if last.Id == b.Id {
		last.Damage = damage
	}
	if damage == "" && last.Repository == c.Repository {
		if last.Verified = c.Now; b.AllData {
			last.DataVerified = c.Now
		}
	}
}
