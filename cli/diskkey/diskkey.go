// Package diskkey keeps a host's source of the cluster's disk key. Reading it needs neither the
// network of the cluster nor a certificate, so disks can be unlocked before any server runs.
//
// # Format
//
// The file disk.key in the cluster's configuration directory has one of three forms:
//
//	pstorage-disk-key ...     the key itself (package luks)
//	command TEXT              a shell command that prints the key
//	passphrase BASE64         salt (16) | nonce (12) | the key under AES-256-GCM
//
// The AES key is Argon2id of the passphrase, with 3 passes, 64 MiB and 4 lanes. Once the passphrase
// has been given, the key is kept in the cluster's directory in /run until the next boot.
package diskkey

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"pstorage/cli/cmdutil"
	"pstorage/cs/luks"
	"pstorage/internal/smallfile"
	"pstorage/meta/discovery"
)

// The kinds of sources.
const (
	File       = "file"
	Command    = "command"
	Passphrase = "passphrase"
)

const (
	fileName = "disk.key"
	// maxSize bounds a key file, in bytes.
	maxSize = 64 << 10
	// commandTimeout bounds the wait for a key service.
	commandTimeout = 30 * time.Second
)

// Errors that callers handle differently.
var (
	ErrMissing    = errors.New(`this host has no disk key; run "pstorage disk-key import"`)
	ErrLocked     = errors.New(`the disk key is protected by a passphrase; run "pstorage unlock"`)
	ErrNoTerminal = cmdutil.Usagef("cannot prompt for the passphrase without a terminal; use --passphrase-file")
)

// Source is the content of disk.key.
type Source string

// FromCommand returns the source that runs a shell command.
func FromCommand(command string) Source { return Source(Command + " " + command + "\n") }

// Kind returns File, Command or Passphrase.
func (s Source) Kind() string {
	if word, _, _ := strings.Cut(string(s), " "); word == Command || word == Passphrase {
		return word
	}
	return File
}

func (s Source) argument() string {
	return strings.TrimSpace(strings.TrimPrefix(string(s), s.Kind()))
}

// Store is the disk key of one cluster on this host.
type Store struct {
	Layout discovery.Layout
	// Ask returns the passphrase, or a new one. Nil: nobody can be asked.
	Ask func(isNew bool) (string, error)
}

// Of returns the store of a cluster. It asks for a passphrase if there is a terminal.
func Of(env *cmdutil.Env, cluster string) Store {
	s := Store{Layout: discovery.Paths(env.Root(), cluster)}
	if env.Interactive {
		s.Ask = func(isNew bool) (string, error) { return ask(env, cluster, isNew) }
	}
	return s
}

// Path returns the file that holds the source.
func (s Store) Path() string { return filepath.Join(s.Layout.Etc, fileName) }

func (s Store) unlockedPath() string { return filepath.Join(s.Layout.Run, fileName) }

// Exists reports whether the host has a source.
func (s Store) Exists() bool {
	_, err := os.Lstat(s.Path())
	return err == nil
}

// Source returns the host's source, or ErrMissing.
func (s Store) Source() (Source, error) {
	text, err := smallfile.ReadText(s.Path(), maxSize)
	if errors.Is(err, fs.ErrNotExist) {
		return "", ErrMissing
	}
	return Source(text), err
}

// Keys returns the keys that the host's source delivers.
func (s Store) Keys(ctx context.Context) (luks.Ring, error) {
	source, err := s.Source()
	if err != nil {
		return nil, err
	}
	return s.Resolve(ctx, source)
}

// Resolve returns the keys that a source delivers.
func (s Store) Resolve(ctx context.Context, source Source) (keys luks.Ring, err error) {
	text, origin := string(source), s.Path()
	switch source.Kind() {
	case Command:
		text, err = runCommand(ctx, source.argument())
		origin = "the output of the key command"
	case Passphrase:
		text, err = s.unlock(source)
	}
	if err != nil {
		return nil, err
	}
	if keys, err = luks.Parse(text, s.Layout.Cluster); err != nil {
		return nil, fmt.Errorf("%s: %w", origin, err)
	}
	return keys, nil
}

func runCommand(ctx context.Context, line string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var complaints bytes.Buffer
	command := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	command.Dir, command.Stderr, command.WaitDelay = "/", &complaints, time.Second
	out, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("the key command failed: %w: %.500s", errors.Join(ctx.Err(), err), strings.TrimSpace(complaints.String()))
	}
	return string(out), nil
}

// Save makes a source the host's, durably.
func (s Store) Save(source Source) error {
	if err := os.MkdirAll(s.Layout.Etc, 0o755); err != nil {
		return err
	}
	if err := smallfile.Replace(s.Path(), []byte(source), 0o600); err != nil || source.Kind() == Passphrase {
		return err
	}
	if err := os.Remove(s.unlockedPath()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// SaveKeys stores keys on the host, under a passphrase if protect is set.
func (s Store) SaveKeys(keys luks.Ring, protect bool) error {
	if !protect {
		return s.Save(Source(keys.Encode()))
	}
	if s.Ask == nil {
		return ErrNoTerminal
	}
	passphrase, err := s.Ask(true)
	if err != nil {
		return err
	}
	source, err := wrap(keys.Encode(), passphrase)
	if err == nil {
		err = s.Save(source)
	}
	if err != nil {
		return err
	}
	return s.remember(source, string(keys.Encode()))
}

// Read reads an exported key from a file, or from standard input if the path is "-".
func Read(env *cmdutil.Env, path string) (luks.Ring, error) {
	var text []byte
	var err error
	if path == "-" {
		text, err = io.ReadAll(io.LimitReader(env.In, maxSize))
	} else {
		text, err = smallfile.Read(path, maxSize)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the disk key: %w", err)
	}
	keys, err := luks.Parse(smallfile.Decode(text), env.Cluster)
	if err != nil {
		return nil, cmdutil.Usagef("%s: %w", path, err)
	}
	return keys, nil
}

// Export writes keys to a new file, durably. It never replaces one, which may hold another key.
func Export(path string, keys luks.Ring) error {
	if _, err := os.Lstat(path); err == nil {
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s already exists; choose another file", path))
	}
	return smallfile.Replace(path, keys.Encode(), 0o600)
}

// Clusters returns the clusters for which this host has a source.
func Clusters(env *cmdutil.Env) (names []string) {
	files, _ := filepath.Glob(Of(env, "*").Path()) // the pattern is good
	for _, file := range files {
		names = append(names, filepath.Base(filepath.Dir(file)))
	}
	return names
}
