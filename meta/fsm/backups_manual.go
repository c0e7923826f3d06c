package fsm

import (
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// maxManualRepositories is how many repositories of a volume's manual backups are tracked. Part of
// the format.
const maxManualRepositories = 8

// ManualFailuresOf returns a volume's failed manual backups, one for each repository, oldest first.
func ManualFailuresOf(b *fsmpb.VolumeBackups) []*fsmpb.ManualFailure {
	if b.GetManual() == nil {
		return nil
	}
	return append(slices.Clone(b.EarlierManual), b.Manual)
}

// recordManual keeps the failure of a manual backup until a backup to the same repository succeeds.
// If its location may have been mistyped, any manual backup will do.
func (repositories repositoryTable) recordManual(b *fsmpb.VolumeBackups, c *fsmpb.RecordBackups, r *fsmpb.RecordBackups_Result) {
	manual, failed, repository := c.Schedule == 0, r.Error != "", BackupText(c.Repository)
	if failed && !manual {
		return
	}
	separately := repositories.tx.level() >= identityLevel // earlier levels keep only the last outcome
	failures := slices.DeleteFunc(ManualFailuresOf(b), func(f *fsmpb.ManualFailure) bool {
		same := f.Repository == repository || separately && repositories.isLocationOf(repository, f.Repository)
		return same || manual && (!separately || !failed && repositories.mayBeMistyped(b, f.Repository))
	})
	if failed {
		failures = appendRecent(failures, &fsmpb.ManualFailure{Repository: repository, Error: BackupText(r.Error), Time: c.Now})
	} else if manual && separately {
		others := slices.DeleteFunc(b.ManualRepositories, func(name string) bool { return name == repository })
		b.ManualRepositories = appendRecent(others, repository)
	}
	b.EarlierManual, b.Manual = nil, nil
	if last := len(failures) - 1; last >= 0 {
		b.EarlierManual, b.Manual = failures[:last], failures[last]
	}
}

// isLocationOf reports whether a registered repository is at a location. Failures from before its
// registration are recorded under the location.
func (repositories repositoryTable) isLocationOf(name, location string) bool {
	r, err := repositories.get(name)
	return err == nil && BackupText(r.Location) == location
}

// mayBeMistyped reports whether a repository is neither registered nor known to have worked.
func (repositories repositoryTable) mayBeMistyped(b *fsmpb.VolumeBackups, name string) bool {
	_, err := repositories.get(name)
	return err != nil && !slices.Contains(b.ManualRepositories, name)
}

// appendRecent appends an item, and drops the oldest one from a full list.
func appendRecent[T any](list []T, item T) []T {
	return append(list[max(0, len(list)+1-maxManualRepositories):], item)
}
