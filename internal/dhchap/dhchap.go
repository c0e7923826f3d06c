// Package dhchap has the secrets and responses of DH-HMAC-CHAP, the authentication of NVMe over
// Fabrics (NVMe Base Specification 2.0, 8.13.5).
package dhchap

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash"
	"hash/crc32"
	"regexp"
)

// Hashes are the hash functions by their identifiers. Index 0 is nil.
var Hashes = [...]func() hash.Hash{1: sha256.New, 2: sha512.New384, 3: sha512.New}

// Generator names the commands that create a secret.
const Generator = `"nvme keys gen-kxchap-secret" ("nvme gen-dhchap-key" before nvme-cli 3)`

// ErrSecret means that a text is no secret. It never quotes the text.
var ErrSecret = errors.New(`not a DH-HMAC-CHAP secret (DHHC-1:...) with a valid checksum; create one with ` + Generator)

var secretText = regexp.MustCompile(`^DHHC-1:0([0-3]):([A-Za-z0-9+/=]+):$`)

// Secret is a parsed secret.
type Secret struct {
	key       []byte
	transform byte // the hash that binds the key to its owner's name; 0: none
}

// Parse parses a secret in its text form, whose key ends with a checksum.
func Parse(text []byte) (Secret, error) {
	parts := secretText.FindSubmatch(text)
	if parts == nil {
		return Secret{}, ErrSecret
	}
	raw, err := base64.StdEncoding.DecodeString(string(parts[2]))
	n := len(raw) - crc32.Size
	if err != nil || n != 32 && n != 48 && n != 64 || binary.LittleEndian.Uint32(raw[n:]) != crc32.ChecksumIEEE(raw[:n]) {
		return Secret{}, ErrSecret
	}
	return Secret{raw[:n], parts[1][0] - '0'}, nil
}

// Role is the side that proves its identity.
type Role string

// The roles, as the response spells them.
const (
	Host       Role = "HostHost"
	Controller Role = "Controller"
)

// Challenge asks one side for its proof.
type Challenge struct {
	Hash        byte // an index of Hashes
	Value       []byte
	Sequence    uint32
	Transaction uint16
}

// Respond returns the response of the secret's owner to a peer. Both names are NQNs.
func (s Secret) Respond(c Challenge, role Role, owner, peer string) []byte {
	key := s.key
	if s.transform != 0 {
		key = mac(s.transform, key, []byte(owner+"NVMe-over-Fabrics"))
	}
	text := binary.LittleEndian.AppendUint32(append([]byte(nil), c.Value...), c.Sequence)
	text = append(binary.LittleEndian.AppendUint16(text, c.Transaction), 0) // no secure channel follows
	return mac(c.Hash, key, append(text, string(role)+owner+"\x00"+peer...))
}

func mac(id byte, key, text []byte) []byte {
	h := hmac.New(Hashes[id], key)
	h.Write(text)
	return h.Sum(nil)
}
