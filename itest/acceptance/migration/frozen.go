package migration

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"pstorage/internal/retry"
)

const (
	// frozenReconnect is how long the old guest's requests wait for a connection before they fail.
	frozenReconnect = 5 * time.Second
	// awakeTime is how long the old guest may try to write after each event. It exceeds the 16 s that
	// QEMU waits at most between two attempts to reconnect.
	awakeTime = 20 * time.Second
)

// frozenHost freezes a host with its guest, moves the volume to another host, and wakes the first.
func (j *runner) frozenHost(ctx context.Context) (string, error) {
	return j.withVerifier(ctx, func(ctx context.Context, v *verifier) (_ string, err error) {
		q, err := v.newQEMU(ctx, frozenReconnect)
		defer func() { err = errors.Join(err, q.close()) }()
		if err != nil {
			return "", err
		}
		f := &frozenGuest{verifier: v, qemu: q}
		for _, step := range []func(context.Context) error{f.boot, f.freeze, f.takeOver, f.wake, f.compare, f.restartTargetd, f.compare, f.readmit} {
			if err := step(ctx); err != nil {
				return "", err
			}
		}
		return fmt.Sprintf("fenced in %v; %d writes of the old guest failed and the volume is unchanged, also after its targetd restarted",
			f.fencing.Round(100*time.Millisecond), f.refused), nil
	})
}

// frozenGuest is a guest whose host is fenced.
type frozenGuest struct {
	*verifier
	qemu    *plainQEMU
	fencing time.Duration
	refused int // writes
}

func (f *frozenGuest) boot(ctx context.Context) error {
	if err := f.qemu.start(ctx, f.on); err != nil {
		return err
	}
	return f.awaitRounds(ctx)
}

func (f *frozenGuest) signalQEMU(s syscall.Signal) error {
	return f.qemu.hosts[f.on].command.Process.Signal(s)
}

// freeze stops targetd first, so that a request of the guest is under way.
func (f *frozenGuest) freeze(context.Context) error {
	return errors.Join(f.host().targetd.Pause(), f.signalQEMU(syscall.SIGSTOP))
}

// takeOver overwrites the guest's area from the other host, and saves a copy of the whole volume.
func (f *frozenGuest) takeOver(ctx context.Context) error {
	h, began := f.other(), time.Now()
	if err := h.pstorage(ctx, "detach", guestVolume, "--host", f.host().name, "--force"); err != nil {
		return err
	}
	f.fencing = time.Since(began)
	if err := h.pstorage(ctx, "attach", guestVolume); err != nil {
		return err
	}
	if err := f.overwritten(ctx, "write"); err != nil {
		return err
	}
	return h.run(ctx, "qemu-img", "convert", "-f", "raw", "-O", "raw", localNBD+guestVolume, f.file("expected.raw"))
}

// overwritten writes or reads the other host's pattern in the guest's area.
func (f *frozenGuest) overwritten(ctx context.Context, verb string) error {
	return f.other().run(ctx, "qemu-io", "-f", "raw", "-c", fmt.Sprintf("%s -P 0xb2 %d %d", verb, roundsStart, roundSlots*roundSize), localNBD+guestVolume)
}

// wake continues the host. The other host has closed the volume, so the lease soon becomes free and
// only the attachments keep the guest out.
func (f *frozenGuest) wake(ctx context.Context) error {
	if err := errors.Join(f.host().targetd.Signal(syscall.SIGCONT), f.signalQEMU(syscall.SIGCONT)); err != nil {
		return err
	}
	return f.letTry(ctx)
}

func (f *frozenGuest) restartTargetd(ctx context.Context) error {
	if _, err := f.host().targetd.Stop(); err != nil {
		return err
	}
	if err := f.host().serve(ctx); err != nil {
		return err
	}
	return f.letTry(ctx)
}

// letTry gives the guest time to write, and fails unless it has tried.
func (f *frozenGuest) letTry(ctx context.Context) error {
	if err := retry.Sleep(ctx, awakeTime); err != nil {
		return err
	}
	before := f.refused
	if f.refused = len(f.said("failed to write ")); f.refused == before {
		return fmt.Errorf("no write of the old guest has failed (see %s)", f.output())
	}
	return nil
}

func (f *frozenGuest) compare(ctx context.Context) error {
	return errors.Join(f.overwritten(ctx, "read"),
		f.other().run(ctx, "qemu-img", "compare", "-f", "raw", "-F", "raw", f.file("expected.raw"), localNBD+guestVolume))
}

// readmit attaches the old host again. The guest must now reconnect and do the damage that fencing
// has prevented, or the trial has proved nothing.
func (f *frozenGuest) readmit(ctx context.Context) error {
	wrote := len(f.said("wrote "))
	if err := f.host().pstorage(ctx, "attach", guestVolume); err != nil {
		return err
	}
	if err := poll(ctx, func() (bool, error) { return len(f.said("wrote ")) > wrote+1, nil }); err != nil {
		return fmt.Errorf("the old guest does not reconnect when it is attached again: %w", err)
	}
	if f.overwritten(ctx, "read") == nil {
		return errors.New("the comparison does not notice the writes of the old guest")
	}
	return nil
}
