package host

import (
	"testing"

	"pstorage/cli/cmdutil"
)

// make-mds and make-cs print the line that starts a server, even one that listens beyond loopback.
func TestTheLineThatStartsAServerIsComplete(t *testing.T) {
	env := &cmdutil.Env{Cluster: "pcs1"}
	for address, want := range map[string]string{
		"":                   "pstorage -c pcs1 mdsd -r /m",
		"127.0.0.1:2510":     "pstorage -c pcs1 mdsd -r /m",
		"10.30.100.101:2510": "pstorage -c pcs1 mdsd -r /m --insecure-network",
	} {
		if got := StartLine(env, "mdsd", "/m", address); got != want {
			t.Errorf("at %q: %s", address, got)
		}
	}
}
