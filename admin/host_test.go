package admin

import (
	"os"
	"testing"
)

// Earlier versions have registered targets under the host's name, whatever it is. The first daemon
// that reports its identity with this name gets them.
func TestTargetsWereRegisteredByTheHostsName(t *testing.T) {
	root := t.TempDir()
	c := New(Config{Root: root})
	want, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	here, err := c.ThisHost()
	if err != nil || here.Name != want || here.Shown != want || here.ID == "" || here.Boot == "" {
		t.Errorf("%+v, %v", here, err)
	}
}
