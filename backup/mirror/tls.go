package mirror

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"math/big"
	"time"

	"pstorage/meta/mirrorpb"
)

// Each site has an Ed25519 key for each pairing, and pins that of the other. Certificates only
// carry the keys: their issuers, names and dates are ignored, so neither a CA rotation nor a wrong
// clock affects a pairing. The client names the pairing in the TLS server name.

var errWrongKey = errors.New("the TLS key is not the one that was paired")

func serverName(p *mirrorpb.Peer) string { return hex.EncodeToString(p.Id) + ".mirror.invalid" }

func publicKey(seed []byte) ed25519.PublicKey {
	return ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey)
}

// presentedKey returns the key that the other end has proved to hold, or nil.
func presentedKey(state tls.ConnectionState) ed25519.PublicKey {
	if len(state.PeerCertificates) == 0 {
		return nil
	}
	key, _ := state.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	return key
}

// tlsConfig returns the configuration for either end of a pairing. Until a token has been redeemed,
// its issuer accepts any key, whose holder can only call Pair.
func tlsConfig(p *mirrorpb.Peer) (*tls.Config, error) {
	if len(p.PrivateKey) != ed25519.SeedSize {
		return nil, errors.New("the private key of the pairing is missing")
	}
	key := ed25519.NewKeyFromSeed(p.PrivateKey)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: serverName(p), NextProtos: []string{"h2"}, SessionTicketsDisabled: true,
		Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: key}},
		ClientAuth:   tls.RequireAnyClientCert, InsecureSkipVerify: true, // VerifyConnection checks the pin instead
		VerifyConnection: func(state tls.ConnectionState) error {
			if key := presentedKey(state); key == nil || len(p.PublicKey) > 0 && !bytes.Equal(key, p.PublicKey) {
				return errWrongKey
			}
			return nil
		},
	}, nil
}
