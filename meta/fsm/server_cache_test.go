package fsm

import (
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func (b *bench) listServers() (all []*fsmpb.Server) {
	_ = b.View(func(v *View) error { all = v.Servers(); return nil })
	return all
}

func TestServersAreDecodedOnlyAfterTheyChange(t *testing.T) {
	b, _ := opened(t, 3, 1)
	first := b.listServers()[0]
	if fill(t, b, "/other"); b.listServers()[0] != first {
		t.Error("an unrelated entry made the servers be decoded again")
	}
	_ = b.View(func(old *View) error {
		must[*fsmpb.Server](t, b, &fsmpb.CreateServer{Host: "new"})
		for range 2 {
			if before, after := len(old.Servers()), len(b.listServers()); before != 3 || after != 4 {
				t.Errorf("%d servers in the old view and %d in a new one, want 3 and 4", before, after)
			}
		}
		return nil
	})
	other, _ := opened(t, 20, 1)
	if other.copyTo(t, b); len(b.listServers()) != 20 {
		t.Error("the list has outlived a restore")
	}
}
