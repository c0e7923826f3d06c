package cli

import (
	"os"
	"testing"
)

// Earlier versions have registered targets under the host's name, whatever it is. The first daemon
// that reports its identity with this name gets them.
func TestTargetsWereRegisteredByTheHostsName(t *testing.T) {
	root := t.TempDir()
	a := &app{env: func(string) string { return root }}
	want, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	here, err := a.thisHost()
	if err != nil || here.name != want || here.shown != want || here.id == "" || here.boot == "" {
		t.Errorf("%+v, %v", here, err)
	}
}
