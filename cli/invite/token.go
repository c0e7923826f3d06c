// Package invite creates and parses the token of `pstorage join`: a join token together with all
// that a new host needs to find its cluster and to check itself against it.
//
// # Format
//
// A token is "pst2." followed by these fields in unpadded base64url. Numbers are little endian.
//
//	 0  token ID            8    as in package meta/trust/join
//	 8  secret             16
//	24  authority          32    SHA-256 of its certificate
//	56  cluster ID         16
//	72  issued              u40  Unix seconds, by the issuer's clock
//	77  roles               u8   trust.Roles
//	78  flags               u8   bit 0: disks must be encrypted
//	79  MTU                 u16  of the issuer's interface; 0: unknown
//	81  text                     the cluster's name and its metadata servers, separated by spaces
//	    zero                u8
//	    disk key                 nonce (12) and the key's source under AES-256-GCM, or nothing
//	    checksum            u32  CRC-32 (IEEE) of all before it
//
// Only the secret grants access. The cluster does not trust the other fields.
//
// The metadata servers store the random AES key, and never see the disk key. They hand the AES key
// to admin hosts until the token expires, so a token left in a shell history reveals nothing.
package invite

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"pstorage/meta/discovery"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
)

const (
	prefix       = "pst2."
	fixedSize    = 81
	checksumSize = 4
	encrypted    = 1 << 0
)

var encoding = base64.RawURLEncoding.Strict()

// Errors of Parse. They do not quote the text, which may contain the secret.
var (
	ErrDamaged  = errors.New("the token is incomplete or mistyped; copy all of it again")
	ErrAuthNode = errors.New(`this token is for auth-node; create one for join with "pstorage make-token --host"`)
)

// Token lets hosts join a cluster.
type Token struct {
	Join      join.Token
	Cluster   string
	ClusterID uuid.UUID
	Servers   []string // metadata servers, as HOST[:PORT]
	Issued    time.Time
	Roles     trust.Roles
	Encrypted bool   // the cluster requires encrypted disks
	MTU       uint16 // 0: unknown
	DiskKey   []byte // wrapped; nil: the token carries none
}

// String returns the token as an administrator passes it on.
func (t Token) String() string {
	issued := binary.LittleEndian.AppendUint64(nil, uint64(t.Issued.Unix()))
	data := slices.Concat(t.Join.ID[:], t.Join.Secret[:], t.Join.Authority[:], t.ClusterID[:], issued[:5], []byte{byte(t.Roles), 0})
	if t.Encrypted {
		data[78] |= encrypted
	}
	data = binary.LittleEndian.AppendUint16(data, t.MTU)
	data = append(data, t.Cluster+" "+strings.Join(t.Servers, " ")+"\x00"+string(t.DiskKey)...)
	return prefix + encoding.EncodeToString(binary.LittleEndian.AppendUint32(data, crc32.ChecksumIEEE(data)))
}

// Parse reads a token.
func Parse(text string) (Token, error) {
	if _, err := join.ParseToken(text); err == nil {
		return Token{}, ErrAuthNode
	}
	text, found := strings.CutPrefix(strings.TrimSpace(text), prefix)
	data, err := encoding.DecodeString(text)
	if !found || err != nil || len(data) < fixedSize+checksumSize {
		return Token{}, ErrDamaged
	}
	data, sum := data[:len(data)-checksumSize], data[len(data)-checksumSize:]
	names, diskKey, _ := bytes.Cut(data[fixedSize:], []byte{0})
	words := strings.Split(string(names), " ")
	if binary.LittleEndian.Uint32(sum) != crc32.ChecksumIEEE(data) || !validText(words) {
		return Token{}, ErrDamaged
	}
	return Token{
		Join:    join.Token{ID: [8]byte(data), Secret: [16]byte(data[8:]), Authority: [32]byte(data[24:])},
		Cluster: words[0], ClusterID: uuid.UUID(data[56:]), Servers: words[1:],
		Issued: time.Unix(int64(binary.LittleEndian.Uint64(data[72:])&(1<<40-1)), 0),
		Roles:  trust.Roles(data[77]), Encrypted: data[78]&encrypted != 0, MTU: binary.LittleEndian.Uint16(data[79:]),
		DiskKey: append([]byte(nil), diskKey...),
	}, nil
}

// validText reports whether the words are a cluster name and at least one address. Both end up in
// paths and files of the host.
func validText(words []string) bool {
	return len(words) > 1 && discovery.CheckName(words[0]) == nil && !slices.ContainsFunc(words[1:], func(server string) bool {
		_, err := discovery.ClientAddress(server)
		return err != nil || !slices.Equal(discovery.Entries(server), []string{server})
	})
}
