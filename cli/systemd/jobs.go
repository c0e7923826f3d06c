package systemd

import "context"

// Begin has a unit started, and does not wait for its daemon.
func Begin(ctx context.Context, unit string) error {
	_, err := systemctl(ctx, "start", "--no-block", unit)
	return err
}

// Stop stops a unit if it runs, and waits until its daemon has ended or was killed.
func Stop(ctx context.Context, unit string) error {
	_, err := systemctl(ctx, "stop", unit)
	return err
}
