package attach

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pstorage/internal/retry"
	"pstorage/target/nbd"
)

// ErrFenced means that a device has lost access to its volume and must never be reconnected.
var ErrFenced = errors.New("the device was fenced")

// accessLost takes the place of a size in watchSize.
const accessLost = -1

// suggestsFencing reports whether a server's answer is a reason to check the device's access.
func (k *supervisor) suggestsFencing(err error) bool {
	mayBeDeleted := k.want.Verify != nil && errors.Is(err, nbd.ErrNoExport)
	return mayBeDeleted || errors.Is(err, nbd.ErrDetached) || errors.Is(err, nbd.ErrReplaced)
}

// redial is dial for a device that exists. Verify follows the handshake, so that the volume cannot
// be replaced between the two.
func (k *supervisor) redial(ctx context.Context) (*kernelConn, nbd.Export, error) {
	l, e, err := k.dial(ctx)
	if AllServers(err, nbd.ErrDetached, nbd.ErrReplaced) {
		return nil, e, fmt.Errorf("%w: %w", ErrFenced, err)
	}
	if k.want.Verify == nil || err != nil && !errors.Is(err, nbd.ErrNoExport) {
		return l, e, err
	}
	if refusal := k.want.Verify(ctx); refusal != nil {
		if l != nil {
			l.close()
		}
		return nil, e, refusal
	}
	return l, e, err
}

// AllServers reports whether each server that a mapping has tried failed for one of the reasons.
func AllServers(err error, reasons ...error) bool {
	if several, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(several.Unwrap(), func(one error) bool { return !AllServers(one, reasons...) })
	}
	return slices.ContainsFunc(reasons, func(reason error) bool { return errors.Is(err, reason) })
}

// abandon fails the requests of a fenced device. The kernel keeps the device until its last user
// closes it. The supervisor stays for that long, so that no other one can reconnect the device.
func (k *supervisor) abandon(ctx context.Context, reason error) error {
	k.log.Error("ending the device; its users get I/O errors", "device", deviceName(k.index), "reason", reason)
	if err := k.Kernel.Disconnect(k.index); err != nil {
		return err
	}
	for backoff := retry.NewBackoff(pollEnds, checkInterval); retry.Wait(ctx.Done(), backoff.NextBackOff()); {
		if _, found, err := k.find(k.want.Volume); err == nil && !found {
			return k.forget(k.want.Volume)
		}
	}
	return nil
}
