package sealed

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"
)

func TestOnlyWhoHasTheKeyOpensSecrets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		key := rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(t, "key")
		secret := rapid.SliceOfN(rapid.Byte(), 12, 255).Draw(t, "secret")
		name := rapid.String().Draw(t, "name")
		sealed, err := Seal(key, name, secret)
		if err != nil {
			t.Fatal(err)
		}
		if back, err := Open(key, name, sealed); err != nil || !bytes.Equal(back, secret) {
			t.Fatal("the secret is another now, or cannot be opened:", err)
		}
		if bytes.Contains(sealed, secret) {
			t.Fatal("the secret is to be seen")
		}
		if _, err := Open(key, name+"x", sealed); err == nil {
			t.Fatal("opened under another name")
		}
		at := rapid.IntRange(0, len(sealed)-1).Draw(t, "at")
		sealed[at] ^= 1
		if _, err := Open(key, name, sealed); err == nil {
			t.Fatalf("opened although byte %d is another", at)
		}
		sealed[at] ^= 1
		key[0] ^= 1
		if _, err := Open(key, name, sealed); err == nil {
			t.Fatal("opened with another key")
		}
	})
}

func FuzzOpen(f *testing.F) {
	key := make([]byte, 32)
	sealed, _ := Seal(key, "u", []byte("0123456789ab"))
	f.Add(sealed)
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		if secret, err := Open(key, "u", b); err == nil && string(secret) != "0123456789ab" {
			t.Errorf("%x is a secret", b)
		}
	})
}
