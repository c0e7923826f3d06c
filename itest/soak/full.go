package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"pstorage/admin/views"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/workload"
)

// fill writes to a volume until requests wait for space, and then deletes it. Ballast on the disks
// makes that quick. Other programs then take the reserve as well, and a bystander must still work.
func (s *soak) fill(ctx context.Context, meanwhile action) error {
	const volume, volumeBytes, freePerDisk = "filler", 8 << 30, 256 << 20
	admin, other := s.site.admin(), &bystander{host: s.site.admin()}
	addBallast, removeBallast := s.site.ballast("ballast", freePerDisk)
	takeReserve, returnReserve := s.site.ballast("reserve", 0)
	if err := sequence(ctx, admin.command("create", volume, "-s", fmt.Sprint(volumeBytes)), other.prepare, addBallast); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- workload.FillVolume(ctx, admin.uri(volume), volumeBytes) }()
	writesWait := s.site.awaitState("writes wait for space", func(state views.Status) bool { return state.Waiting.Requests > 0 })
	full := s.site.awaitState("no disk has space", func(state views.Status) bool { return state.Allocatable.Free == 0 })
	err := sequence(ctx, writesWait, takeReserve, full, other.useFullCluster, admin.command("rm", volume, "--force"), returnReserve, s.awaitProgress)
	if err != nil {
		return err
	}
	if <-ended == nil {
		return errors.New("the cluster has accepted more data than fits")
	}
	return sequence(ctx, removeBallast, other.finish, meanwhile)
}

// ballast returns the actions that add and remove a file which leaves only so many bytes free on
// each data disk.
func (s *site) ballast(name string, left int64) (add, remove action) {
	onEachDisk := func(do func(disk) error) action {
		return func(context.Context) (err error) {
			for _, d := range s.dataDisks() {
				err = errors.Join(err, do(d))
			}
			return err
		}
	}
	return onEachDisk(func(d disk) error { return d.addBallast(name, left) }), onEachDisk(func(d disk) error { return os.Remove(d.dir + "/" + name) })
}

// bystander uses a clone while the cluster is full. Like the kernel's NBD client, it has no
// structured replies, and so must never get ENOSPC.
type bystander struct {
	host    *host
	client  *nbd.Client
	want    []byte     // the start of the clone
	written chan error // the result of the write that waits
}

const (
	templateName  = "template"
	templateBytes = 4 << 20
	// waitingOffset lies in a chunk that the clone does not have.
	waitingOffset = 128 << 20
)

func (b *bystander) prepare(ctx context.Context) error {
	h := b.host
	write := func(ctx context.Context) error { return workload.FillVolume(ctx, h.uri(templateName), templateBytes) }
	err := sequence(ctx, h.command("create", templateName, "-s", "1G"), write, h.command("clone", templateName, copyName))
	if err != nil {
		return err
	}
	if b.client, err = nbd.Connect(h.uri(copyName)); err != nil {
		return err
	}
	b.want = make([]byte, templateBytes)
	return b.client.Read(b.want, 0)
}

// useFullCluster starts a write that has to wait, and then discards and reads beside it.
func (b *bystander) useFullCluster(ctx context.Context) error {
	const discardOffset, discardBytes = 512, 1 << 20 // neither end is aligned
	b.written = make(chan error, 1)
	go func(data []byte) { b.written <- b.client.Write(data, waitingOffset) }(b.waitingData())
	if err := b.client.Do(&nbd.Op{Command: nbd.CmdTrim, Offset: discardOffset, Length: discardBytes}); err != nil {
		return fmt.Errorf("discard on a clone: %w", err)
	}
	clear(b.want[discardOffset:][:discardBytes])
	return b.compare(b.want, 0)
}

func (b *bystander) waitingData() []byte { return b.want[templateBytes/2:] }

// finish checks that the write has continued, and deletes the volumes.
func (b *bystander) finish(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return fmt.Errorf("a write still waits for space: %w", ctx.Err())
	case err := <-b.written:
		if err != nil {
			return fmt.Errorf("a write has failed instead of waiting for space: %w", err)
		}
	}
	if err := errors.Join(b.compare(b.want, 0), b.compare(b.waitingData(), waitingOffset), b.client.Close()); err != nil {
		return err
	}
	return sequence(ctx, b.host.command("rm", copyName, "--force"), b.host.command("rm", templateName, "--force"))
}

func (b *bystander) compare(want []byte, offset int64) error {
	got := make([]byte, len(want))
	if err := b.client.Read(got, offset); err != nil {
		return fmt.Errorf("read of a clone: %w", err)
	}
	if !bytes.Equal(got, want) {
		return fmt.Errorf("the clone has wrong data after offset %d", offset)
	}
	return nil
}
