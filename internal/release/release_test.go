package release

import "testing"

func TestOnlyEarlierReleasesAreTooOld(t *testing.T) {
	for version, want := range map[string]bool{
		"0.4.0": true, "0.5.0+f9c439c3": true, "0.5.12~rc1": true,
		Oldest: false, "0.6.0+07c2807d-dirty": false, "0.10.0": false, "1.2.0": false, "0123456": false, "nightly": false, "": false,
	} {
		if got := IsTooOld(version); got != want {
			t.Errorf("%q is too old: %v", version, got)
		}
	}
}
