package mirror

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/eventually"
)

func (s *site) requireEncryption() {
	_, err := s.admin.SetParameters(s.t.Context(), map[string]string{"encryption.required": "1"})
	s.must(err)
}

func TestAnEncryptedSiteWarnsAboutAPlainSecondary(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	id := east.createMirror("m", mib, "db")
	warns := func(s views.Status) bool {
		return slices.ContainsFunc(s.Conditions, func(c views.Condition) bool { return c.Condition == "mirror-not-encrypted" })
	}
	await := func(want bool) {
		t.Helper()
		eventually.Succeeds(t, time.Minute, func() error {
			status, err := east.admin.Status(t.Context(), 0)
			if err == nil && warns(status) != want {
				err = fmt.Errorf("the conditions are %v", status.Conditions)
			}
			return err
		})
	}
	east.must(east.sync(id))
	await(false)
	east.requireEncryption()
	await(true)
	west.requireEncryption()
	east.must(east.sync(id))
	await(false)
}
