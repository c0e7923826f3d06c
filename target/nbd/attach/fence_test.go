package attach

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/target/nbd"
)

func TestAFencedDeviceEnds(t *testing.T) {
	fenced := func(context.Context) error { return ErrFenced }
	for name, c := range map[string]struct {
		refuse error
		verify func(context.Context) error
	}{
		"the host is detached":   {block.ErrDetached, nil},
		"the volume is deleted":  {block.ErrNotFound, fenced},
		"the volume is replaced": {nil, fenced},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.verify = c.verify
			m := b.start(2)
			b.kill()
			b.refuse = c.refuse
			b.serve()
			if err := <-m.done; !errors.Is(err, ErrFenced) {
				t.Errorf("Map returned %v", err)
			}
			m.done <- nil
			if up, err := b.kernel.Connected(0); up || err != nil {
				t.Errorf("the device is still connected: %v", err)
			}
			if all, err := b.List(); err != nil || len(all) != 0 {
				t.Error(all, err)
			}
		})
	}
}

func TestADeviceWaitsWhileItsAttachmentIsUnknown(t *testing.T) {
	b := newBench(t)
	var calls atomic.Int32
	b.verify = func(context.Context) error {
		if calls.Add(1) > 2 {
			return nil
		}
		if n := b.kernel.alive(0); n != 0 {
			t.Errorf("%d connections without approval", n)
		}
		return errors.New("no quorum")
	}
	b.start(1)
	b.kernel.lose(0, 0)
	b.until("a connection", func() bool { return calls.Load() > 2 && b.kernel.alive(0) == 1 })
}

func TestOneDetachedServerDoesNotFenceADevice(t *testing.T) {
	detached := fmt.Errorf("server 1: %w", nbd.ErrDetached)
	if AllServers(errors.Join(detached, nbd.ErrServer), nbd.ErrDetached) || AllServers(nil, nbd.ErrDetached) {
		t.Error("a device is fenced although another server may serve it")
	}
}
