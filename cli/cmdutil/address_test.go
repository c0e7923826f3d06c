package cmdutil

import (
	"testing"
)

func TestAddressesHaveADefaultPort(t *testing.T) {
	for address, want := range map[string]string{
		"10.0.0.1": "10.0.0.1:2510", "10.0.0.1:7": "10.0.0.1:7", "[2001:db8::1]": "[2001:db8::1]:2510",
		"2001:db8::1": "[2001:db8::1]:2510", "localhost": "localhost:2510",
		"300.1.1.1": "", "10.0.0": "", "a b": "", "": "", "[10.0.0.1": "",
	} {
		if got, err := WithPort(address, 2510); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v; want %q", address, got, err, want)
		}
	}
}
