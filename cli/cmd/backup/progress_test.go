package backup

import (
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

func TestProgressCountsBytesOfVolumesAndPacksOfChecks(t *testing.T) {
	var out strings.Builder
	env := &cmdutil.Env{Err: &out}
	(&progress{env: env}).volume(admin.BackupProgress{Volume: "db", Count: 1, Position: 1 << 20, Size: 4 << 20})
	(&progress{env: env}).packs(2048, 4096)
	if want := "db: 1MiB of 4MiB (25%)\npacks checked: 2048 of 4096 (50%)\n"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}
