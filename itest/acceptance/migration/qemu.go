package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/nbd"
)

const (
	// minSpeedRatio is the share of a local holder's IOPS that the last destination must reach.
	minSpeedRatio = 0.9
	speedRounds   = 25
	speedTime     = 80 * time.Millisecond // of each measurement
)

// liveMigration migrates a guest between two hosts that both stay attached. Each source QEMU lives
// until the guest has written through the destination, so the guest's requests are forwarded first
// and the lease then moves under load.
func (j *runner) liveMigration(ctx context.Context) (string, error) {
	return j.withVerifier(ctx, func(ctx context.Context, v *verifier) (_ string, err error) {
		q, err := v.newQEMU(ctx, 10*time.Minute)
		defer func() { err = errors.Join(err, q.close()) }()
		q.arrived = func(ctx context.Context) error {
			return errors.Join(v.awaitRounds(ctx), v.awaitUses(ctx, map[*computeHost]string{v.host(): "holder", v.other(): "forwarding"}))
		}
		if err := errors.Join(err, v.other().pstorage(ctx, "attach", guestVolume)); err != nil {
			return "", err
		}
		if err := q.start(ctx, v.on); err != nil {
			return "", err
		}
		if err := v.awaitRounds(ctx); err != nil {
			return "", err
		}
		pause, err := v.migrateOften(ctx, j.Mount.Migrations, q.migrate)
		if err != nil {
			return "", err
		}
		speed, err := v.measureSpeed(ctx, q.hosts[v.on])
		if err != nil {
			return "", err
		}
		rounds, err := v.finish(ctx, q)
		if err != nil {
			return "", err
		}
		said := fmt.Sprintf("%d migrations, %d blocks written and verified, longest pause %v; %v", j.Mount.Migrations, rounds, pause, speed)
		if speed.migrated < minSpeedRatio {
			return "", trial.TooSlow{Err: fmt.Errorf("the destination is too slow: %s", said)}
		}
		return said, checkPause(pause, said)
	})
}

// migratedSpeed compares the guest's volume with one that its host has always held.
type migratedSpeed struct {
	local               float64 // IOPS
	migrated, forwarded float64 // shares of that, on the guest's host and on the other one
}

func (s migratedSpeed) String() string {
	return fmt.Sprintf("the destination reaches %.2f of a local holder's %.0f IOPS, a forwarding host %.2f", s.migrated, s.local, s.forwarded)
}

// measureSpeed pauses the guest, whose emulated processor would hide any difference, and measures
// in its place. The guest's connection stays open, so targetd uses the device that it opened as a
// forwarder. Short alternating measurements and their median keep other load out of the ratios.
func (v *verifier) measureSpeed(ctx context.Context, guest *qemuProcess) (s migratedSpeed, err error) {
	if _, err := guest.execute("stop", nil); err != nil {
		return s, err
	}
	if err := v.host().pstorage(ctx, "create", "local", "-s", "10G"); err != nil {
		return s, err
	}
	var clients []*nbd.Client
	for _, at := range []struct {
		host   *computeHost
		volume string
	}{{v.host(), "local"}, {v.host(), guestVolume}, {v.other(), guestVolume}} {
		c, err := at.host.connect(at.volume)
		if err != nil {
			return s, err
		}
		defer c.Close()
		clients = append(clients, c)
	}
	var local, migrated, forwarded []float64
	for range speedRounds {
		var rates [3]float64
		for i, c := range clients {
			if rates[i], err = serialIOPS(c); err != nil {
				return s, err
			}
		}
		local, migrated, forwarded = append(local, rates[0]), append(migrated, rates[1]/rates[0]), append(forwarded, rates[2]/rates[0])
	}
	_, err = guest.execute("cont", nil)
	middle := func(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
	return migratedSpeed{middle(local), middle(migrated), middle(forwarded)}, err
}

// serialIOPS writes and reads 4 KiB at a time, in an area that the guest does not use.
func serialIOPS(c *nbd.Client) (float64, error) {
	const start, blocks = 8 << 30, 64
	block, began, n := slices.Repeat([]byte{1}, 4096), time.Now(), 0
	for ; time.Since(began) < speedTime; n++ {
		offset := start + int64(n%blocks*len(block))
		if err := errors.Join(c.Write(block, offset), c.Read(block, offset)); err != nil {
			return 0, err
		}
	}
	return float64(2*n) / time.Since(began).Seconds(), nil
}
