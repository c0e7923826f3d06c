package topology

import "testing"

func TestAChosenHostIDIsDisplayed(t *testing.T) {
	for id, want := range map[string]string{"shelf-2": "shelf-2", "b3-0a1b2c3d": "machine", "fefacc38a2f140ca": "machine", "": "machine"} {
		if got := HostName(id, "machine"); got != want {
			t.Errorf("host ID %q is displayed as %q, want %q", id, got, want)
		}
	}
}
