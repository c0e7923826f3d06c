package iscsi

import (
	"testing"
	"testing/synctest"
)

func TestARemovalIsEnforcedWhenItsLastCommandHasLeftTheDevice(t *testing.T) {
	for name, change := range map[string]func(*TargetInfo){
		"initiator": func(info *TargetInfo) { info.Initiators = []string{NoInitiator} },
		"LUN":       func(info *TargetInfo) { info.LUNs = info.LUNs[1:] },
	} {
		t.Run(name, func(t *testing.T) {
			targets := registry(t)
			within(t, Config{Targets: targets}, func(t *testing.T, p *portal) {
				_, device := p.writing()
				info, _ := targets.Lookup(t.Context(), public)
				if !p.Enforced(&info) {
					t.Error("not enforced before any change")
				}
				change(&info)
				if err := targets.Put(info); err != nil {
					t.Fatal(err)
				}
				if err := p.Changed(t.Context(), public); err != nil {
					t.Fatal(err)
				}
				if synctest.Wait(); p.Enforced(&info) {
					t.Error("enforced with a write at the device")
				}
				device.release()
				if synctest.Wait(); !p.Enforced(&info) {
					t.Error("not enforced after the write has ended")
				}
			})
		})
	}
}

func TestNoInitiatorIsNotAName(t *testing.T) {
	if info := (TargetInfo{Initiators: []string{NoInitiator}}); info.Allows(NoInitiator) {
		t.Error("an initiator with that name is allowed")
	}
}
