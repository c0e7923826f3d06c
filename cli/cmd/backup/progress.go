package backup

import (
	"fmt"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

// volumeProgress reports the position in each volume of a backup or a restore.
func volumeProgress(env *cmdutil.Env) func(admin.BackupProgress) {
	progress := env.NewProgress()
	return func(at admin.BackupProgress) {
		if at.Count > 1 {
			at.Volume += fmt.Sprintf(" (%d of %d)", at.Index+1, at.Count)
		}
		progress.Bytes(at.Volume, at.Position, at.Size)
	}
}
