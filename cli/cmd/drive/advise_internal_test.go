package drive

import (
	"os"
	"testing"

	"pstorage/cli/host"
	"pstorage/meta/discovery"
)

func TestAForgottenServerLeavesTheOtherLines(t *testing.T) {
	layout := discovery.Paths(t.TempDir(), "pcs1")
	if err := host.AppendLine(host.ServicesFile(layout), "# mine\ncs 1025 /a\ncs 1026 /a/b\ncs 1027 /a"); err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		forgotten, err := host.ForgetService(layout, "/a")
		if text, _ := os.ReadFile(host.ServicesFile(layout)); err != nil || forgotten != want || string(text) != "# mine\ncs 1026 /a/b\n" {
			t.Errorf("%v, %v: %q", forgotten, err, text)
		}
	}
}
