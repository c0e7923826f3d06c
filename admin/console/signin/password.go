package signin

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"fmt"
	"unicode/utf8"
)

// Lengths of a password: at least so many characters, at most so many bytes.
const (
	MinPassword = 10
	MaxPassword = 255
)

// The hash of a password. Part of the format, except for rounds.
const (
	hashVersion = 1
	saltAt      = 5
	keyAt       = saltAt + 16
	hashSize    = keyAt + sha256.Size
	rounds      = 600_000
	// maxRounds keeps a hash from occupying a processor for more than some seconds.
	maxRounds = 10_000_000
)

// Hash returns what is stored of a password. It takes about 0.1 s.
func Hash(password string) ([]byte, error) {
	if utf8.RuneCountInString(password) < MinPassword || len(password) > MaxPassword {
		return nil, fmt.Errorf("the password must be at least %d characters and at most %d bytes long", MinPassword, MaxPassword)
	}
	return hashWith(password, rounds)
}

func hashWith(password string, rounds uint32) ([]byte, error) {
	hash := binary.BigEndian.AppendUint32([]byte{hashVersion}, rounds)
	hash = append(hash, make([]byte, keyAt-saltAt)...)
	_, _ = rand.Read(hash[saltAt:]) // it never fails
	key, err := pbkdf2.Key(sha256.New, password, hash[saltAt:], int(rounds), sha256.Size)
	return append(hash, key...), err
}

// decode splits a hash. ok is false if it is not in a format that this version knows.
func decode(hash []byte) (n int, salt, key []byte, ok bool) {
	if len(hash) != hashSize || hash[0] != hashVersion {
		return 0, nil, nil, false
	}
	n = int(binary.BigEndian.Uint32(hash[1:]))
	return n, hash[saltAt:keyAt], hash[keyAt:], n > 0 && n <= maxRounds
}

// matches tells whether a hash is that of the password. Without a hash it takes just as long, so
// that the time does not tell which accounts exist.
func matches(hash []byte, password string) bool {
	n, salt, want, ok := decode(hash)
	if !ok {
		n, salt = rounds, make([]byte, keyAt-saltAt)
	}
	got, err := pbkdf2.Key(sha256.New, password, salt, n, sha256.Size)
	return ok && err == nil && subtle.ConstantTimeCompare(got, want) == 1
}
