package views

import (
	"testing"

	"pstorage/meta/metapb"
)

func TestConditionsOfSubsystemsUseTheTermsOfNVMe(t *testing.T) {
	const subsystem, target = "nqn.2014-04.com.pstorage:a", "iqn.2014-04.com.pstorage:a"
	for name, want := range map[string][3]string{
		subsystem: {"Subsystem " + subsystem + " is unavailable.", "Move the subsystem (pstorage nvme move).", "docs/how-to/nvme.md"},
		target:    {"Target " + target + " is unavailable.", "Move the target (iscsi move).", "docs/how-to/iscsi.md"},
	} {
		c := newConditions([]*metapb.Condition{{Code: "target-down", Kind: "target", Objects: []string{name},
			Summary: "Target " + name + " is unavailable.", Advice: "Move the target (iscsi move)."}})[0]
		if got := [3]string{c.Summary, c.Advice, c.Runbook}; got != want || c.Kind != "target" {
			t.Errorf("kind %s, %q, want %q", c.Kind, got, want)
		}
	}
}
