package diskkey

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/crypto/argon2"

	"pstorage/cli/cmdutil"
	"pstorage/cs/luks"
	"pstorage/internal/smallfile"
)

const saltSize = 16

// ErrPassphrase means that a passphrase does not open the key.
var ErrPassphrase = errors.New("wrong passphrase for the disk key")

func sealer(passphrase string, salt []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(argon2.IDKey([]byte(passphrase), salt, 3, 64<<10, 4, 32))
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func wrap(keys []byte, passphrase string) (Source, error) {
	salt := make([]byte, saltSize)
	_, _ = rand.Read(salt) // never fails
	aead, err := sealer(passphrase, salt)
	if err != nil {
		return "", err
	}
	return Source(Passphrase + " " + base64.StdEncoding.EncodeToString(aead.Seal(salt, nil, keys, nil)) + "\n"), nil
}

func unwrap(source Source, passphrase string) (string, error) {
	data, err := base64.StdEncoding.DecodeString(source.argument())
	if err != nil || len(data) < saltSize {
		return "", errors.New("the stored disk key is corrupt; import the exported key again")
	}
	aead, err := sealer(passphrase, data[:saltSize])
	if err != nil {
		return "", err
	}
	keys, err := aead.Open(nil, nil, data[saltSize:], nil)
	if err != nil {
		return "", cmdutil.Coded(cmdutil.ExitRefused, ErrPassphrase)
	}
	return string(keys), nil
}

// Protect returns the source that holds keys under a passphrase, and has been shown to open with
// it.
func Protect(keys luks.Ring, passphrase string) (Source, error) {
	source, err := wrap(keys.Encode(), passphrase)
	if err != nil {
		return "", err
	}
	return source, source.CheckPassphrase(passphrase)
}

// CheckPassphrase fails unless the passphrase opens a protected source.
func (s Source) CheckPassphrase(passphrase string) error {
	_, err := unwrap(s, passphrase)
	return err
}

// Remember makes the keys of a protected source available until the next boot.
func (s Store) Remember(source Source, keys luks.Ring) error {
	return s.remember(source, string(keys.Encode()))
}

// unlock returns the keys of a protected source. It asks for the passphrase once per boot.
func (s Store) unlock(source Source) (string, error) {
	remembered, _ := smallfile.ReadText(s.unlockedPath(), maxSize) // without it, the user is asked
	if keys, found := strings.CutPrefix(remembered, string(source)); found {
		return keys, nil
	}
	if s.Ask == nil {
		return "", ErrLocked
	}
	passphrase, err := s.Ask(false)
	if err != nil {
		return "", err
	}
	keys, err := unwrap(source, passphrase)
	if err != nil {
		return "", err
	}
	return keys, s.remember(source, keys)
}

// remember keeps the keys after their source, so that they do not count for a later source.
func (s Store) remember(source Source, keys string) error {
	if err := os.MkdirAll(s.Layout.Run, 0o755); err != nil {
		return err
	}
	return smallfile.Replace(s.unlockedPath(), []byte(string(source)+keys), 0o600)
}

func ask(env *cmdutil.Env, cluster string, isNew bool) (string, error) {
	read := func(prompt string) (string, error) {
		fmt.Fprint(env.Terminal(), prompt)
		defer fmt.Fprintln(env.Terminal())
		typed, err := env.ReadPassword()
		return string(typed), err
	}
	if !isNew {
		return read("Passphrase for the disk key of " + cluster + ": ")
	}
	passphrase, err := read("New passphrase for the disk key of " + cluster + ": ")
	if err != nil {
		return "", err
	}
	again, err := read("Verify passphrase: ")
	if err == nil && (again != passphrase || strings.TrimSpace(passphrase) == "") {
		err = cmdutil.Usagef("the passphrases are blank or do not match")
	}
	return passphrase, err
}
