package invite

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"strconv"

	"pstorage/cli/cmdutil"
	"pstorage/cli/provision"
)

const wrappingKeySize = 32

// RequiresEncryption reports whether the cluster is known to require encrypted disks.
func RequiresEncryption(ctx context.Context, env *cmdutil.Env) bool {
	parameters, _ := env.Admin().Parameters(ctx) // provisioning checks again before it formats a disk
	return requiresEncryption(parameters)
}

func requiresEncryption(parameters map[string]string) bool {
	required, _ := strconv.ParseBool(parameters[provision.RequiredParameter])
	return required
}

func newCipher(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// wrap encrypts a secret with a new key.
func wrap(secret []byte) (wrapped, key []byte, err error) {
	key = make([]byte, wrappingKeySize)
	_, _ = rand.Read(key) // it never fails
	aead, err := newCipher(key)
	if err != nil {
		return nil, nil, err
	}
	return aead.Seal(nil, nil, secret, nil), key, nil
}

// UnwrapDiskKey returns the source of the disk key that a token carries. The host must have joined
// with the admin role, and the token must still be valid.
func (t Token) UnwrapDiskKey(ctx context.Context, env *cmdutil.Env) ([]byte, error) {
	key, err := env.Admin().WrappingKey(ctx, t.Join.ID[:])
	if err != nil {
		return nil, err
	}
	aead, err := newCipher(key)
	if err != nil {
		return nil, err
	}
	return aead.Open(nil, nil, t.DiskKey, nil)
}
