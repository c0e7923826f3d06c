package exports

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"pstorage/internal/process"
)

func TestAGrantBelongsToOneProcessAndEndsWithItsExport(t *testing.T) {
	cfg := newConfig(t)
	c, m := start(t, cfg)
	_, err := c.Add(t.Context(), Options{Volume: "v", Owner: os.Geteuid()})
	must(t, err)
	m.mu.Lock()
	g := grantsOf(cfg.Dir, m.exports["v"].record)
	m.mu.Unlock()
	expect := func(process string, want Access) {
		t.Helper()
		if got := g.of(process); got != want {
			t.Errorf("process %q has the access %q, want %q", process, got, want)
		}
	}
	self, samePID, ended := process.Identity(os.Getpid()), fmt.Sprint(os.Getpid(), ".0.boot"), "99999999.0.boot"
	must(t, errors.Join(g.add(ended, false), g.add(self, true)))
	expect(self, ReadOnly)
	expect(samePID, NoAccess)
	expect(ended, NoAccess)
	must(t, errors.Join(g.add(self, false), g.add(samePID, true)))
	expect(self, ReadWrite)
	if g.add(process.Identity(0), false) == nil {
		t.Error("all unknown processes share a grant")
	}
	must(t, c.Remove(t.Context(), "v", false))
	expect(self, NoAccess)
}
