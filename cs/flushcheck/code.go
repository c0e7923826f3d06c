package flushcheck

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"strings"
)

const (
	codeLength = 20 // characters of 5 bits
	groupSize  = 5
	base32     = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
)

// ErrCode means that client and server have different codes.
var ErrCode = errors.New("the code does not match the server's code")

// Code is the secret by which client and server know each other.
type Code struct{ letters string }

// NewCode returns a random code.
func NewCode() Code { return Code{rand.Text()[:codeLength]} }

// ParseCode reads a code as String writes it. Case, hyphens and spaces do not matter, and the
// digits that codes do not have stand for the letters that look like them.
func ParseCode(text string) (Code, error) {
	letters := strings.NewReplacer("-", "", " ", "", "0", "O", "1", "I", "8", "B").Replace(strings.ToUpper(strings.TrimSpace(text)))
	if len(letters) != codeLength || strings.Trim(letters, base32) != "" {
		return Code{}, errors.New("the code must be four groups of five letters and digits, as shown by the server")
	}
	return Code{letters}, nil
}

// String returns the code in groups, for typing.
func (c Code) String() string {
	var groups []string
	for rest := c.letters; rest != ""; rest = rest[groupSize:] {
		groups = append(groups, rest[:groupSize])
	}
	return strings.Join(groups, "-")
}

// tlsConfig returns the configuration of either side.
func (c Code) tlsConfig() (*tls.Config, error) {
	if c.letters == "" {
		return nil, errors.New("a code is required")
	}
	seed := sha256.Sum256([]byte("pstorage hwflush-check 1 " + c.letters))
	key := ed25519.NewKeyFromSeed(seed[:])
	public := key.Public().(ed25519.PublicKey)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: key}},
		ClientAuth:   tls.RequireAnyClientCert,
		// No authority takes part: the peer is right if it has the same key.
		InsecureSkipVerify: true, SessionTicketsDisabled: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || !public.Equal(s.PeerCertificates[0].PublicKey) {
				return ErrCode
			}
			return nil
		},
	}, err
}
