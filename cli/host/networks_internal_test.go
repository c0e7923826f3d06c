package host

import (
	"testing"

	"pstorage/admin"
	"pstorage/meta/networks"
)

func TestADaemonKeepsOnlyAUsableAddress(t *testing.T) {
	n, err := admin.ParseNetworks(networks.Texts{Back: "10.1.0.0/24"})
	if err != nil {
		t.Fatal(err)
	}
	for address, want := range map[string]bool{"127.0.0.1:0": true, "unix:/run/x": true, "10.2.0.5:7000": false, "10.1.0.99:7000": false /* not this host's */} {
		if keeps(n, address) != want {
			t.Errorf("%s: keeps %v", address, !want)
		}
	}
}
