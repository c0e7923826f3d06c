package luks

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"

	"pstorage/internal/gate"
)

const (
	// Type is the name that blkid gives to a LUKS header.
	Type = "crypto_LUKS"
	// NamePrefix begins the names of the mapped devices that Open creates.
	NamePrefix = "pstorage-"

	// tokenID is the last one, which other tools are the least likely to choose.
	tokenID = "31"
	// wrongPassphrase is an exit code of cryptsetup.
	wrongPassphrase = 2
	// noSlots is its message about an erased header, which has no exit code of its own.
	noSlots = "No usable keyslot"
	// The paths at which cryptsetup finds the first and the second input of run.
	firstPipe, secondPipe = "/proc/self/fd/3", "/proc/self/fd/4"
)

// fastKDF suffices because passphrases are 256 random bits.
var fastKDF = []string{"--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000"}

// ErrWrongKey means that no generation of the key opens a device.
var ErrWrongKey = errors.New("this host's disk key does not open it")

// Device is a block device or file that has a LUKS2 header, or is to get one.
type Device struct{ Path, UUID string }

// CheckProgram fails if cryptsetup is missing.
func CheckProgram() error {
	if _, err := exec.LookPath("cryptsetup"); err != nil {
		return errors.New("cryptsetup was not found in PATH; install the package cryptsetup-bin or cryptsetup")
	}
	return nil
}

// Mapped returns the path of the device's plaintext while it is open.
func (d Device) Mapped() string { return "/dev/mapper/" + NamePrefix + d.UUID }

// Format writes a new header with a new data key, which makes earlier contents unreadable.
func (d Device) Format(ctx context.Context, key Key, label string) error {
	args := []string{"luksFormat", d.Path, "--type", "luks2", "--cipher", "aes-xts-plain64", "--key-size", "512",
		"--uuid", d.UUID, "--label", label, "--key-file", firstPipe}
	if _, err := run(ctx, append(args, fastKDF...), key.passphrase(d.UUID)); err != nil {
		return err
	}
	return d.mark(ctx, key)
}

// Accepts reports whether a key opens the device.
func (d Device) Accepts(ctx context.Context, key Key) (bool, error) {
	_, err := run(ctx, []string{"open", "--test-passphrase", d.Path, "--key-file", firstPipe}, key.passphrase(d.UUID))
	exit, failed := errors.AsType[*exec.ExitError](err)
	if failed && (exit.ExitCode() == wrongPassphrase || strings.Contains(err.Error(), noSlots)) {
		return false, nil
	}
	return err == nil, err
}

// Find returns the newest key that opens the device, or ErrWrongKey.
func (d Device) Find(ctx context.Context, keys Ring) (Key, error) {
	for _, key := range keys {
		if accepted, err := d.Accepts(ctx, key); accepted || err != nil {
			return key, err
		}
	}
	if t, err := d.token(ctx); err == nil {
		return Key{}, fmt.Errorf("%s: %w; it needs generation %d (%s) of cluster %s", d.Path, ErrWrongKey, t.Generation, t.Fingerprint, t.Cluster)
	}
	return Key{}, fmt.Errorf("%s: %w", d.Path, ErrWrongKey)
}

// Open makes the plaintext available at Mapped. Discards pass through to a disk, but not to a file,
// which would lose its reserved space.
func (d Device) Open(ctx context.Context, keys Ring) error {
	key, err := d.Find(ctx, keys)
	if err != nil {
		return err
	}
	args := []string{"open", d.Path, NamePrefix + d.UUID, "--key-file", firstPipe}
	if info, err := os.Stat(d.Path); err == nil && !info.Mode().IsRegular() {
		args = append(args, "--allow-discards")
	}
	_, err = run(ctx, args, key.passphrase(d.UUID))
	return err
}

// Close removes a mapped device, given by its name. It fails while the device is in use.
func Close(ctx context.Context, name string) error {
	_, err := run(ctx, []string{"close", name})
	return err
}

// Admit adds a durable slot for a key unless it has one. A key of the ring must open the device.
func (d Device) Admit(ctx context.Context, key Key, keys Ring) error {
	current, err := d.Find(ctx, append(Ring{key}, keys...))
	if err != nil {
		return err
	}
	if current != key {
		args := append([]string{"luksAddKey", d.Path, secondPipe, "--key-file", firstPipe}, fastKDF...)
		if _, err := run(ctx, args, current.passphrase(d.UUID), key.passphrase(d.UUID)); err != nil {
			return err
		}
	}
	return d.sync()
}

// Rotate makes the first key the only one of the ring that opens the device, and removes the slots
// that Retire has marked. Slots that the administrator has added remain. The device may be in use,
// and Rotate may be repeated.
func (d Device) Rotate(ctx context.Context, keys Ring) error {
	if err := d.Admit(ctx, keys[0], keys[1:]); err != nil {
		return err
	}
	permit, err := gate.Open(ctx, d.UUID, gate.Check{Question: "the new key slot works", Run: func(ctx context.Context) gate.Verdict {
		if _, err := d.Find(ctx, keys[:1]); err != nil {
			return gate.Unknown(err)
		}
		return gate.Clear()
	}})
	if err != nil {
		return err
	}
	for _, old := range keys[1:] {
		if old.secret == keys[0].secret { // a line that was copied and renumbered has the same slot
			continue
		}
		if err := d.revoke(ctx, permit, old); err != nil {
			return err
		}
	}
	if err := d.removeRetired(ctx, permit, keys[0]); err != nil {
		return err
	}
	return d.mark(ctx, keys[0])
}

func (d Device) revoke(ctx context.Context, permit gate.Permit, key Key) error {
	if err := permit.Covers(d.UUID); err != nil {
		return err
	}
	for {
		if accepted, err := d.Accepts(ctx, key); !accepted {
			return err
		}
		if _, err := run(ctx, []string{"luksRemoveKey", d.Path, "--key-file", firstPipe}, key.passphrase(d.UUID)); err != nil {
			return err
		}
	}
}

// Erase destroys all key slots, after which nothing can open the device. The permit's subject is
// the UUID. Erase fails if the path leads to another header by now.
func (d Device) Erase(ctx context.Context, permit gate.Permit) error {
	if err := permit.Covers(d.UUID); err != nil {
		return err
	}
	out, err := run(ctx, []string{"luksUUID", d.Path})
	if err != nil {
		return err
	}
	if found := strings.TrimSpace(string(out)); found != d.UUID {
		return fmt.Errorf("%s has the UUID %s instead of %s, so it was not erased", d.Path, found, d.UUID)
	}
	if _, err := run(ctx, []string{"erase", d.Path}); err != nil {
		return err
	}
	return d.sync()
}

func (d Device) sync() error {
	file, err := os.Open(d.Path)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// token is stored in the header. Part of the format.
type token struct {
	Type        string   `json:"type"`
	Slots       []string `json:"keyslots"` // required by LUKS2; always empty
	Cluster     string   `json:"cluster"`
	Generation  uint32   `json:"generation"`
	Fingerprint string   `json:"fingerprint"`
}

func (d Device) token(ctx context.Context) (t token, err error) {
	text, err := run(ctx, []string{"token", "export", d.Path, "--token-id", tokenID})
	if err != nil {
		return t, err
	}
	return t, json.Unmarshal(text, &t)
}

// mark records which key opens the device.
func (d Device) mark(ctx context.Context, key Key) error {
	old, err := d.token(ctx)
	if err == nil && old.Fingerprint == key.Fingerprint() {
		return nil
	}
	return d.putToken(ctx, tokenID, token{"pstorage", []string{}, key.Cluster, key.Generation, key.Fingerprint()}, err == nil)
}

// putToken stores a token durably. Older versions of cryptsetup cannot replace one.
func (d Device) putToken(ctx context.Context, id string, content any, exists bool) error {
	text, err := json.Marshal(content)
	if err == nil && exists {
		_, err = run(ctx, []string{"token", "remove", d.Path, "--token-id", id})
	}
	if err != nil {
		return err
	}
	if _, err := run(ctx, []string{"token", "import", d.Path, "--token-id", id, "--json-file", firstPipe}, string(text)); err != nil {
		return err
	}
	return d.sync()
}

// run runs cryptsetup with a pipe for each input, and returns its output.
func run(ctx context.Context, args []string, inputs ...string) ([]byte, error) {
	if err := CheckProgram(); err != nil {
		return nil, err
	}
	var complaints bytes.Buffer
	command := exec.CommandContext(ctx, "cryptsetup", append(args, "--batch-mode")...)
	command.Env, command.Stderr = append(os.Environ(), "LC_ALL=C"), &complaints
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	for _, input := range inputs {
		pipe, err := filledPipe(input)
		if err != nil {
			return nil, err
		}
		defer pipe.Close()
		command.ExtraFiles = append(command.ExtraFiles, pipe)
	}
	runtime.LockOSThread() // the signal comes when the thread ends that has started the program
	defer runtime.UnlockOSThread()
	out, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("cryptsetup %s: %w: %s", args[0], err, strings.TrimSpace(complaints.String()))
	}
	return out, nil
}

// filledPipe returns a pipe from which a text can be read. The text must fit into its buffer.
func filledPipe(text string) (*os.File, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	_, err = writer.WriteString(text)
	if err = errors.Join(err, writer.Close()); err != nil {
		return nil, errors.Join(err, reader.Close())
	}
	return reader, nil
}
