package admin

import (
	"testing"

	"pstorage/admin/internal/backupops"
	"pstorage/backup/repo"
)

func TestUnusableBackupMetadataHasAnErrorCode(t *testing.T) {
	for text, want := range map[string]Code{`{"version":4,"labels":[]}`: Refused, `{}`: Damaged, `[]`: Damaged} {
		b := &repo.Backup{Volume: "db", Metadata: []byte(text)}
		if _, err := backupops.MetadataOf(b); CodeOf(backupError(err)) != want {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}
