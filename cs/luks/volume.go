package luks

import (
	"context"
	"strings"
)

// Erased reports whether the header is known to have no key slot.
func (d Device) Erased(ctx context.Context) bool {
	_, err := run(ctx, []string{"open", "--test-passphrase", d.Path, "--key-file", firstPipe}, "any")
	return err != nil && strings.Contains(err.Error(), noSlots)
}

// Grow extends the open plaintext to the end of the device. LUKS2 keeps the data key in the
// kernel's keyring, so that needs a passphrase.
func (d Device) Grow(ctx context.Context, keys Ring) error {
	key, err := d.Find(ctx, keys)
	if err == nil {
		_, err = run(ctx, []string{"resize", NamePrefix + d.UUID, "--key-file", firstPipe}, key.passphrase(d.UUID))
	}
	return err
}
