package systemd

import "context"

// Enabled reports whether a unit is started at boot.
func Enabled(ctx context.Context, unit string) bool {
	_, err := systemctl(ctx, "is-enabled", "--quiet", unit)
	return err == nil
}
