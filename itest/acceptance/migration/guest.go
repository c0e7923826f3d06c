package migration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/itest/acceptance/trial"
)

// The area of the disk that guest/rounds.sh writes.
const (
	roundsStart = 4 << 30
	roundSize   = 16 << 10
	roundSlots  = 1024
)

const (
	// linesBetween is how often the guest reports progress, every eight rounds, between two steps.
	linesBetween = 32
	// longestGuestPause is how long a migration may keep the guest's I/O waiting.
	longestGuestPause = time.Second
)

// verifier is a guest that runs guest/rounds.sh from a volume, on one of the hosts of a site.
type verifier struct {
	*guestFiles
	*site
	on int // index of the host that runs it
}

// withVerifier runs a trial with a site and a guest that has not been installed yet.
func (j *runner) withVerifier(ctx context.Context, run func(context.Context, *verifier) (string, error)) (said string, err error) {
	ctx, cancel := context.WithTimeout(ctx, migrationTimeout)
	defer cancel()
	v := &verifier{}
	if v.guestFiles, err = newGuestFiles(ctx, j.Dir); err != nil {
		return "", err
	}
	if err := v.setScript(ctx, "rounds.sh"); err != nil {
		return "", err
	}
	if v.site, err = j.newSite(ctx); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, v.site.close()) }()
	return run(ctx, v)
}

// setScript selects the script that the guest runs.
func (v *verifier) setScript(ctx context.Context, name string) error {
	if out, err := exec.CommandContext(ctx, "tar", "-C", trial.GuestDir, "-cf", v.job(), "--transform=s/.*/script/", name).CombinedOutput(); err != nil {
		return fmt.Errorf("tar: %w: %s", err, out)
	}
	return nil
}

func (v *verifier) host() *computeHost  { return v.hosts[v.on] }
func (v *verifier) other() *computeHost { return v.hosts[1-v.on] }

// failure returns the first error that the guest has reported.
func (v *verifier) failure() error {
	if failed := v.said("failed "); len(failed) > 0 {
		return fmt.Errorf("the guest failed %s (%d errors in %s)", strings.TrimSpace(failed[0]), len(failed), v.output())
	}
	return nil
}

// awaitRounds waits until the guest has written and verified some more blocks.
func (v *verifier) awaitRounds(ctx context.Context) error {
	want := len(v.said("wrote ")) + linesBetween
	if err := poll(ctx, func() (bool, error) { return len(v.said("wrote ")) >= want, v.failure() }); err != nil {
		return fmt.Errorf("the guest does not continue (see %s and %s): %w", v.output(), v.console(), err)
	}
	return nil
}

// watchPauses measures the longest time without a line from the guest, until stop is called. The
// guest cannot measure that itself, because its clock stands still while it changes hosts.
func (v *verifier) watchPauses() (stop func() time.Duration) {
	done := make(chan struct{})
	var longest time.Duration
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for size, since := int64(0), time.Now(); retry.Wait(done, 2*time.Millisecond); {
			longest = max(longest, time.Since(since))
			if info, err := os.Stat(v.output()); err == nil && info.Size() != size {
				size, since = info.Size(), time.Now()
			}
		}
	})
	return sync.OnceValue(func() time.Duration {
		close(done)
		watcher.Wait()
		return longest.Round(time.Millisecond)
	})
}

// migrateOften migrates the guest back and forth, and returns the longest pause of its I/O. Each
// pause includes the time until the destination has the lease.
func (v *verifier) migrateOften(ctx context.Context, count int, migrate func(ctx context.Context, from, to int) error) (longest time.Duration, err error) {
	for range count {
		began, stop := time.Now(), v.watchPauses()
		defer stop()
		if err := migrate(ctx, v.on, 1-v.on); err != nil {
			return 0, err
		}
		migrated := time.Now()
		v.on = 1 - v.on
		if err := v.awaitUses(ctx, map[*computeHost]string{v.host(): "holder", v.other(): "idle"}); err != nil {
			return 0, err
		}
		handover := time.Since(migrated)
		if err := v.awaitRounds(ctx); err != nil {
			return 0, err
		}
		longest = max(longest, stop())
		fmt.Printf("      migrated to %s in %v, lease after another %v, longest pause %v\n", v.host().name,
			migrated.Sub(began).Round(100*time.Millisecond), handover.Round(100*time.Millisecond), stop())
	}
	return longest, nil
}

// checkPause fails if a pause was too long. The error contains the trial's results.
func checkPause(pause time.Duration, results string) error {
	if pause > longestGuestPause {
		return trial.TooSlow{Err: fmt.Errorf("the guest's I/O paused for over %v: %s", longestGuestPause, results)}
	}
	return nil
}

// finish shuts the guest down, compares the volume with what the guest last wrote, and returns the
// number of its rounds.
func (v *verifier) finish(ctx context.Context, h hypervisor) (rounds int, err error) {
	if err := errors.Join(stopGuest(ctx, h, v.on), v.failure()); err != nil {
		return 0, err
	}
	if rounds, err = strconv.Atoi(strings.TrimSpace(strings.Join(v.said("finished "), ""))); err != nil {
		return 0, fmt.Errorf("the guest has not finished (see %s): %w", v.output(), err)
	}
	c, err := v.host().connect(guestVolume)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	block := make([]byte, roundSize)
	for n := max(0, rounds-roundSlots); n < rounds; n++ {
		if err := c.Read(block, roundsStart+int64(n%roundSlots)*roundSize); err != nil {
			return 0, err
		}
		if !bytes.Equal(block, bytes.Repeat(fmt.Appendf(nil, "%015d\n", n), roundSize/16)) {
			return 0, fmt.Errorf("block %d begins with %q", n, block[:16])
		}
	}
	return rounds, nil
}

// newQEMU installs the guest on a volume that is attached to its host, and returns a hypervisor
// that keeps requests waiting for a time when the connection to targetd breaks.
func (v *verifier) newQEMU(ctx context.Context, reconnect time.Duration) (*plainQEMU, error) {
	h := v.host()
	err := errors.Join(h.pstorage(ctx, "create", guestVolume, "-s", "10G"), h.pstorage(ctx, "attach", guestVolume))
	if err == nil {
		err = h.run(ctx, "qemu-img", "convert", "-n", "--target-is-zero", "-f", "raw", "-O", "raw", v.image, localNBD+guestVolume)
	}
	return &plainQEMU{
		g: v.guestFiles,
		drive: fmt.Sprintf("if=virtio,format=raw,cache=none,file.driver=nbd,file.host=127.0.0.1,file.export=%s,file.reconnect-delay=%.0f",
			guestVolume, reconnect.Seconds()),
		command: func(ctx context.Context, host int, line ...string) *exec.Cmd {
			return v.hosts[host].command(ctx, line...)
		},
	}, err
}

// file returns the path of a file in the trial's directory.
func (v *verifier) file(name string) string { return filepath.Join(v.dir, name) }
