package host

import (
	"net"
	"testing"
)

func TestAHostNameBecomesAnAddressOfThisHost(t *testing.T) {
	names := map[string][]net.IP{"b1.example": {debianHostAddress, net.IPv4(127, 0, 0, 2)}, "b2": {debianHostAddress}}
	lookup := func(name string) ([]net.IP, error) {
		if names[name] == nil {
			return nil, &net.DNSError{Err: "no such host", Name: name}
		}
		return names[name], nil
	}
	for given, want := range map[string]string{
		"b1.example": "127.0.0.2:2510", "b1.example:7": "127.0.0.2:7", "127.0.0.3": "127.0.0.3:2510", "::1": "[::1]:2510",
		"b2": "", "unknown": "", "b1:x:y": "",
	} {
		if got, err := resolveOwn(given, 2510, lookup); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: got %q, %v", given, got, err)
		}
	}
}
