package diskkey

import (
	"errors"
	"os"
	"strings"
	"testing"
)

func TestAStoredProtectedKeyOpensUnlessItIsTruncated(t *testing.T) {
	stored, err := os.ReadFile("testdata/protected.key")
	if err != nil {
		t.Fatal(err)
	}
	if keys, err := unwrap(Source(stored), "correct horse"); !strings.HasPrefix(keys, "pstorage-disk-key pcs1 1 00010203") {
		t.Errorf("%q, %v", keys, err)
	}
	for _, length := range []int{len("passphrase "), len("passphrase ") + 24, len(stored) - 3} {
		if _, err := unwrap(Source(stored[:length]), "correct horse"); err == nil {
			t.Errorf("%d bytes are accepted", length)
		}
	}
	if _, err := unwrap(Source(stored), "battery staple"); !errors.Is(err, ErrPassphrase) {
		t.Errorf("another passphrase: %v", err)
	}
}
