package hosts

import (
	"errors"
	"testing"
)

// ForTest creates n hosts, which are removed when the test ends.
func ForTest(t testing.TB, n int) *Net {
	t.Helper()
	net, err := New(n)
	Require(t, err)
	t.Cleanup(net.Close)
	return net
}

// Require ends a test if its setup has failed. The test is skipped if hosts cannot be created here.
func Require(t testing.TB, err error) {
	t.Helper()
	if errors.Is(err, ErrUnable) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
}
