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
//
// While a command replaces another source, that source is kept in disk.key.previous.
package diskkey

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"pstorage/cli/cmdutil"
	"pstorage/cli/systemd"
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
)

// Errors that callers handle differently.
var (
	ErrMissing    = errors.New(`this host has no disk key; run "pstorage disk-key import"`)
	ErrLocked     = errors.New(`the disk key is protected by a passphrase; run "pstorage unlock"`)
	ErrCommand    = errors.New("the key command failed")
	ErrNoTerminal = cmdutil.Usagef("cannot prompt for the passphrase without a terminal; use --passphrase-file")
)

// Source is the content of disk.key.
type Source string

// FromCommand returns the source that runs a shell command.
func FromCommand(command string) Source { return Source(Command + " " + command + "\n") }

// FromKeys returns the source that holds the keys themselves.
func FromKeys(keys luks.Ring) Source { return Source(keys.Encode()) }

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

// Keys returns the keys that the host's source delivers. A command that fails in this process runs
// again as at boot, because it may need the variables or credentials of the disks' unit.
func (s Store) Keys(ctx context.Context) (luks.Ring, error) {
	source, err := s.Source()
	if err != nil {
		return nil, err
	}
	keys, err := s.resolve(ctx, source, runCommand)
	if err != nil && source.Kind() == Command && !systemd.InDiskUnit() && s.hasUnit(ctx) {
		return s.Resolve(ctx, source)
	}
	return keys, err
}

// KeysAtBoot is Keys for the unit that unlocks the disks.
func (s Store) KeysAtBoot(ctx context.Context) (luks.Ring, error) {
	source, err := s.Source()
	if err != nil {
		return nil, err
	}
	return s.Resolve(ctx, source)
}

// Resolve returns the keys that a source would deliver at boot.
func (s Store) Resolve(ctx context.Context, source Source) (luks.Ring, error) {
	return s.resolve(ctx, source, s.runAsAtBoot)
}

func (s Store) resolve(ctx context.Context, source Source, run func(context.Context, string) (string, error)) (keys luks.Ring, err error) {
	if os.Getenv(testVariable) != "" {
		return nil, errors.New("a key command cannot read the key that it replaces")
	}
	text, origin := string(source), s.Path()
	switch source.Kind() {
	case Command:
		text, err = run(ctx, source.argument())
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
	keys, err := luks.Parse(smallfile.Text(text), env.Cluster)
	if err != nil {
		return nil, cmdutil.Usagef("%s: %w", path, err)
	}
	return keys, nil
}

// Clusters returns the clusters for which this host has a source.
func Clusters(env *cmdutil.Env) (names []string) {
	files, _ := filepath.Glob(Of(env, "*").Path()) // the pattern is good
	for _, file := range files {
		names = append(names, filepath.Base(filepath.Dir(file)))
	}
	return names
}
