package join

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"strings"

	"pstorage/meta/trust"
)

// tokenPrefix begins a token. Part of the format.
const tokenPrefix = "pst1"

// ErrTokenText: a text is no token. It is not shown, as it may be most of one.
var ErrTokenText = errors.New("invalid token: a token starts with " + tokenPrefix + ". and has four parts")

// Token lets one machine join, once.
type Token struct {
	ID        [8]byte
	Secret    [16]byte
	Authority [sha256.Size]byte // fingerprint
}

// NewToken makes a token for the cluster of the authority (DER). The cluster keeps its id, its Hash
// and when it ends.
func NewToken(authority []byte) (t Token, err error) {
	if _, err = rand.Read(t.ID[:]); err == nil {
		_, err = rand.Read(t.Secret[:])
	}
	t.Authority = trust.Fingerprint(authority)
	return t, err
}

// Hash is what is kept of a token's secret. It has 128 random bits, so one round will do.
func Hash(secret []byte) [sha256.Size]byte { return sha256.Sum256(secret) }

var tokenCode = base64.RawURLEncoding.Strict()

// String is the token as an administrator hands it on.
func (t Token) String() string {
	return strings.Join([]string{tokenPrefix, tokenCode.EncodeToString(t.ID[:]), tokenCode.EncodeToString(t.Secret[:]),
		tokenCode.EncodeToString(t.Authority[:])}, ".")
}

// TokenID formats the public part of a token for commands and events. Unlike its form in the token,
// it cannot begin with a dash.
func TokenID(id []byte) string { return hex.EncodeToString(id) }

// ParseToken reads one.
func ParseToken(text string) (t Token, err error) {
	parts := strings.Split(strings.TrimSpace(text), ".")
	if len(parts) != 4 || parts[0] != tokenPrefix {
		return t, ErrTokenText
	}
	for i, field := range [][]byte{t.ID[:], t.Secret[:], t.Authority[:]} {
		part, err := tokenCode.DecodeString(parts[i+1])
		if err != nil || len(part) != len(field) || strings.ContainsAny(parts[i+1], "\r\n") {
			return Token{}, ErrTokenText
		}
		copy(field, part)
	}
	return t, nil
}
