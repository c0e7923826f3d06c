package daemon

import (
	"slices"
	"strings"
	"testing"

	"pstorage/meta/discovery"
	"pstorage/meta/networks"
)

func TestTheConsoleIsNeverOnTheBackNetworkUnasked(t *testing.T) {
	const mds = "10.30.0.1:2511"
	for _, c := range []struct {
		flag     consoleFlag
		networks networks.Texts
		want     string
	}{
		{consoleFlag{consoleAuto}, networks.Texts{}, "10.30.0.1:2580"},
		{consoleFlag{consoleAuto}, networks.Texts{Back: "10.30.0.0/24"}, "127.0.0.1:2580"},
		{consoleFlag{"::1", "127.0.0.1:443"}, networks.Texts{Front: "192.0.2.0/24"}, "[::1]:2580 127.0.0.1:443"},
		{consoleFlag{"10.30.0.1"}, networks.Texts{Back: "10.30.0.0/24", Front: "192.0.2.0/24"}, ""},
	} {
		got, err := c.flag.Addresses(discovery.Layout{}, c.networks, mds)
		if !slices.Equal(got, strings.Fields(c.want)) || (err != nil) != (c.want == "") {
			t.Errorf("%v in %+v: %q, %v", c.flag, c.networks, got, err)
		}
	}
	if (consoleFlag{"127.0.0.1:http"}).Check() == nil {
		t.Error("a port may be a word")
	}
}
