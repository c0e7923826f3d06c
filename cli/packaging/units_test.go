package packaging

import (
	"slices"
	"strings"
	"testing"
)

func TestTargetdStartsBeforeGuestsAndStopsAfterThem(t *testing.T) {
	section, _, _ := strings.Cut(read("systemd/pstorage-targetd.service"), "[Service]")
	var later []string
	for line := range strings.Lines(section) {
		if units, ok := strings.CutPrefix(line, "Before="); ok {
			later = append(later, strings.Fields(units)...)
		}
	}
	for _, unit := range []string{"libvirtd", "virtqemud", "libvirt-guests", "pve-guests"} {
		if !slices.Contains(later, unit+".service") {
			t.Errorf("targetd is not ordered before %s", unit)
		}
	}
}
