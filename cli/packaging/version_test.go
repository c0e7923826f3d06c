package packaging

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

func TestPackageVersionsSortAsUpgrades(t *testing.T) {
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip(err)
	}
	previous := "0.20261228090000.7bc310bb" // as 0.3 named its packages
	for time, version := range []string{"0.4.0-rc1", "0.4.0", "0.4.0+ffffffff", "0.4.0+00000000-dirty", "v0.4.1", "0.10.0+12345678"} {
		out, err := exec.Command("scripts/version", version, strconv.Itoa(time)).CombinedOutput()
		if err != nil {
			t.Fatalf("version %s: %v: %s", version, err, out)
		}
		next := strings.TrimSpace(string(out))
		if err := exec.Command("dpkg", "--compare-versions", previous+"-1", "lt", next+"-1").Run(); err != nil {
			t.Errorf("%s does not sort above %s: %v", next, previous, err)
		}
		previous = next
	}
}
