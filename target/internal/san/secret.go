package san

import (
	"crypto/subtle"
	"fmt"
	"io"
	"log/slog"
)

// Secret is the secret of an account. It stays hidden when it is printed, logged or encoded.
type Secret struct{ bytes []byte }

// NewSecret makes a secret from its bytes.
func NewSecret(b []byte) Secret { return Secret{append([]byte(nil), b...)} }

const hidden = "(secret)"

// String hides the secret.
func (Secret) String() string { return hidden }

// Format hides the secret, whatever the verb.
func (Secret) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, hidden) }

// LogValue hides the secret.
func (Secret) LogValue() slog.Value { return slog.StringValue(hidden) }

// MarshalText hides the secret.
func (Secret) MarshalText() ([]byte, error) { return []byte(hidden), nil }

// Bytes returns the secret itself, which the caller must not change.
func (s Secret) Bytes() []byte { return s.bytes }

// Equal compares two secrets in constant time.
func (s Secret) Equal(o Secret) bool { return subtle.ConstantTimeCompare(s.bytes, o.bytes) == 1 }
