// Package sealed encrypts secrets that the cluster's log stores, and that nobody without the
// cluster's key may read: those of accounts, and the private key of the certificate authority.
//
// # Format
//
//	0    1  version, 1
//	1   12  nonce
//	13      AES-256-GCM of the secret under the cluster's key; the secret's name is authenticated
//	        with it
package sealed

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
)

// version is the first byte of a sealed secret. Part of the format.
const version = 1

// Err: the secret was sealed with another key, under another name, or was changed since. The
// message does not tell which.
var Err = errors.New("cannot decrypt the stored secret")

func sealer(key []byte) (cipher.AEAD, error) {
	c, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(c)
}

// Seal encrypts a secret. It can be opened under the same name only.
func Seal(key []byte, name string, secret []byte) ([]byte, error) {
	gcm, err := sealer(key)
	if err != nil {
		return nil, err
	}
	out := make([]byte, 1+gcm.NonceSize(), 1+gcm.NonceSize()+len(secret)+gcm.Overhead())
	out[0] = version
	if _, err := rand.Read(out[1:]); err != nil {
		return nil, err
	}
	return gcm.Seal(out, out[1:], secret, []byte(name)), nil
}

// Open decrypts a sealed secret.
func Open(key []byte, name string, sealed []byte) ([]byte, error) {
	gcm, err := sealer(key)
	if err != nil {
		return nil, err
	}
	if len(sealed) < 1+gcm.NonceSize() || sealed[0] != version {
		return nil, Err
	}
	nonce, text := sealed[1:1+gcm.NonceSize()], sealed[1+gcm.NonceSize():]
	secret, err := gcm.Open(nil, nonce, text, []byte(name))
	if err != nil {
		return nil, Err
	}
	return secret, nil
}
