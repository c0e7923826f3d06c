package attach

import "testing"

func TestUeventsOfOtherDevicesAreDropped(t *testing.T) {
	passes := filtered(t, filterUevents, 19)
	for event, want := range map[string]bool{
		"change@/devices/virtual/block/nbd19":         true,
		"add@/devices/virtual/block/nbd19/nbd19p1":    true,
		"remove@/devices/virtual/block/nbd19/nbd19p1": true,
		"change@/devices/virtual/block/nbd1":          false,
		"add@/devices/virtual/block/nbd29/nbd29p1":    false,
		"change@/devices/virtual/block/loop19":        false,
		"add@/module/nbd":                             false,
	} {
		if got := passes([]byte(event + "\x00SUBSYSTEM=block\x00")); got != want {
			t.Errorf("%s: delivered: %v, want %v", event, got, want)
		}
	}
}
