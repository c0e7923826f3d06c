package luks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"

	"pstorage/internal/gate"
)

const (
	retiredID, retiredType = "30", "pstorage-retired"
	// noSuchToken is an exit code of cryptsetup.
	noSuchToken = 1
)

// unlockedSlot matches what cryptsetup --verbose prints about a passphrase that it accepts.
var unlockedSlot = regexp.MustCompile(`Key slot (\d+) unlocked`)

// retiredToken lists the slots whose keys the host is about to lose. LUKS2 drops a slot from all
// tokens when it is removed, so a reused number is never listed. Part of the format.
type retiredToken struct {
	Type  string   `json:"type"`
	Slots []string `json:"keyslots"`
}

// Retire durably marks the slots of keys, so that Rotate can remove them without those keys. They
// keep opening the device until then.
func (d Device) Retire(ctx context.Context, keys Ring) error {
	slots, exists, err := d.retired(ctx)
	if err != nil {
		return err
	}
	known := len(slots)
	for _, key := range keys {
		slot, err := d.slotOf(ctx, key)
		if err != nil {
			return err
		}
		if !slices.Contains(slots, slot) {
			slots = append(slots, slot)
		}
	}
	if len(slots) == known {
		return d.sync()
	}
	return d.putToken(ctx, retiredID, retiredToken{retiredType, slots}, exists)
}

// HasRetired reports whether the device has a slot that Retire has marked.
func (d Device) HasRetired(ctx context.Context) (bool, error) {
	slots, _, err := d.retired(ctx)
	return len(slots) > 0, err
}

func (d Device) retired(ctx context.Context) (slots []string, exists bool, _ error) {
	text, err := run(ctx, []string{"token", "export", d.Path, "--token-id", retiredID})
	if exit, failed := errors.AsType[*exec.ExitError](err); failed && exit.ExitCode() == noSuchToken {
		return nil, false, nil
	} else if err != nil {
		return nil, false, err
	}
	var t retiredToken
	if err := json.Unmarshal(text, &t); err != nil || t.Type != retiredType { // it is another tool's
		return nil, false, err
	}
	return t.Slots, true, nil
}

func (d Device) slotOf(ctx context.Context, key Key) (string, error) {
	out, err := run(ctx, []string{"open", "--test-passphrase", "--verbose", d.Path, "--key-file", firstPipe}, key.passphrase(d.UUID))
	if err != nil {
		return "", err
	}
	if found := unlockedSlot.FindSubmatch(out); found != nil {
		return string(found[1]), nil
	}
	return "", fmt.Errorf("%s: cryptsetup does not report which key slot %v opens", d.Path, key)
}

// removeRetired spares the slot of the current key, which a host may have kept after all.
func (d Device) removeRetired(ctx context.Context, permit gate.Permit, current Key) error {
	if err := permit.Covers(d.UUID); err != nil {
		return err
	}
	slots, exists, err := d.retired(ctx)
	if !exists {
		return err
	}
	kept, err := d.slotOf(ctx, current)
	if err != nil {
		return err
	}
	for _, slot := range slices.DeleteFunc(slots, func(slot string) bool { return slot == kept }) {
		if _, err := run(ctx, []string{"luksKillSlot", d.Path, slot, "--key-file", firstPipe}, current.passphrase(d.UUID)); err != nil {
			return err
		}
	}
	if _, err := run(ctx, []string{"token", "remove", d.Path, "--token-id", retiredID}); err != nil {
		return err
	}
	return d.sync()
}
