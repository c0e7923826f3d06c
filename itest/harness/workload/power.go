package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
	"pstorage/itest/harness/nbd"
)

const (
	// powerBytes is how much of the volume is used.
	powerBytes = 32 << 20
	powerDisk  = 4 << 30
	// powerNBD is the port in the guest.
	powerNBD = 10809
	// powerServers is how many chunk servers power.sh has.
	powerServers = 3
	// awayInterval is the number of cuts after which one disk stays away. Every other time, the volume
	// has had no write cache. One boot earlier, a disk dies during the recovery.
	awayInterval = 3
	// powerRoundTimeout bounds a round, apart from the boot.
	powerRoundTimeout = 4 * time.Minute
)

// PowerCut runs a whole cluster in a guest, and cuts the guest's power again and again while the
// volume is written to. So all replicas lose power at once. After each cut, all flushed data must
// be there, even if one disk stays away until the next cut, or dies just after the restart.
// In the end the cluster runs on this machine, from the guest's disk, until it is whole, and all
// replicas are compared. scripts is the directory of the guest's scripts.
func PowerCut(ctx context.Context, binary, scripts, dir string, rounds int, seed uint64, report func(string)) (found Compared, err error) {
	forward, address, err := cluster.Forward(powerNBD)
	if err != nil {
		return found, err
	}
	disk := filepath.Join(dir, "disk")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(disk, nil, 0o644), os.Truncate(disk, powerDisk)); err != nil {
		return found, err
	}
	model := expected.New(powerBytes, seed)
	model.MaxSize, model.Overlaps = 64<<10, &expected.Overlaps{}
	random := rand.New(rand.NewPCG(seed, 5))
	for round := range rounds {
		r := powerRound{uri: "nbd://" + address + "/v", model: model, report: report,
			pause:       time.Duration(1000+random.IntN(5000)) * time.Millisecond,
			beforeAway:  round > 0 && round%awayInterval != awayInterval-1, // at first there is no chunk
			writesCache: round%(2*awayInterval) != awayInterval-2}
		if round%awayInterval != 0 {
			r.away, r.dies = 1+random.IntN(powerServers), round%awayInterval == awayInterval-2
		}
		r.guest, err = cluster.BootShell(ctx, nil, scripts, filepath.Join(dir, "guest"), "power.sh", append(forward, "-d", disk, "-f", binary)...)
		if err == nil {
			err = r.run(ctx)
		}
		if err != nil {
			return found, fmt.Errorf("round %d, cut after %v: %w", round+1, r.pause, err)
		}
		report(fmt.Sprintf("round %d: power cut after %v, %d writes (%d MiB; %v) so far, %d sectors not flushed",
			round+1, r.pause, model.Writes, model.Bytes>>20, model.Overlaps, model.Unflushed()))
	}
	return afterCuts(ctx, binary, dir, disk, model)
}

// powerRound is one boot of the guest.
type powerRound struct {
	guest  *cluster.Shell
	uri    string
	model  *expected.Volume
	report func(string)

	away        int  // the chunk server without which the data is verified, or 0
	dies        bool // it is started, and killed during the recovery
	beforeAway  bool // one will stay away after this round's cut
	writesCache bool
	pause       time.Duration // of writing before the cut
}

// run starts the cluster, verifies the data, writes for a while, and cuts the power.
func (r *powerRound) run(ctx context.Context) error {
	defer r.guest.Kill()
	limited, cancel := context.WithTimeout(ctx, powerRoundTimeout)
	defer cancel()
	defer context.AfterFunc(limited, r.guest.Kill)() // ends requests that hang
	client, err := r.recover(limited)
	if err != nil {
		return fmt.Errorf("after the last cut: %w", errors.Join(err, limited.Err()))
	}
	defer client.Close()
	if err := r.prepareCut(limited); err != nil {
		return err
	}
	cut := make(chan struct{})
	time.AfterFunc(r.pause, func() { r.guest.Kill(); close(cut) })
	err = r.model.Run(client, 1<<30, ctx.Done())
	<-cut
	if !errors.Is(err, nbd.ErrBroken) {
		return fmt.Errorf("at the cut: %w", err)
	}
	return ctx.Err()
}

// recover starts the cluster, and verifies the data.
func (r *powerRound) recover(ctx context.Context) (*nbd.Client, error) {
	start := "start_all"
	switch {
	case r.dies:
		start = fmt.Sprint("start_and_lose ", r.away)
	case r.away != 0:
		start = fmt.Sprint("start_without ", r.away)
	}
	state, err := r.guest.Do(ctx, start)
	if err != nil {
		return nil, err
	}
	if r.dies {
		r.report(fmt.Sprintf("chunk server %d was killed at %s", r.away, strings.Join(strings.Fields(state), " ")))
	}
	began := time.Now()
	var client *nbd.Client
	// An emulated guest can replay its journals for longer than a handshake may take.
	err = eventually.Poll(ctx, time.Second, func() (err error) {
		client, err = nbd.Connect(r.uri)
		return err
	})
	if err != nil {
		return nil, err
	}
	verified := make(chan error, 1)
	go func() { verified <- r.model.VerifyCut(client) }()
	if err := r.awaitVerified(ctx, verified); err != nil {
		return nil, errors.Join(err, client.Close())
	}
	if r.away != 0 {
		r.report(fmt.Sprintf("without chunk server %d, all data was verified after %v", r.away, time.Since(began).Round(time.Second)))
	}
	return client, nil
}

// awaitVerified acts as an administrator only if the status reports a wait without a limit, which a
// block causes that the cut has torn on both remaining disks.
func (r *powerRound) awaitVerified(ctx context.Context, verified <-chan error) error {
	for {
		select {
		case err := <-verified:
			return err
		case <-time.After(3 * time.Second):
		}
		if r.away == 0 {
			continue
		}
		if status, _ := r.guest.Do(ctx, "p stat"); strings.Contains(status, "without a time limit") {
			out, err := r.guest.Do(ctx, "p acknowledge-loss --continue v")
			if err != nil {
				return err
			}
			r.report("a block is torn on both remaining disks; acknowledge-loss: " + out)
		}
	}
}

// prepareCut sets the write cache. Without one, no acknowledged write may be lost, and the next
// round must not wait for the offline timeout.
func (r *powerRound) prepareCut(ctx context.Context) error {
	command := "p set-attr v write-cache=on && p set-config mds.wd.offline_tout=20s"
	if r.model.Cuts = r.writesCache; !r.writesCache {
		command = "p set-attr v write-cache=off && p set-config mds.wd.offline_tout=1h && sleep 3" // until that is committed
	}
	if r.dies {
		command += fmt.Sprint(" && start_chunk_server ", r.away)
	}
	if r.beforeAway {
		command += " && await_whole" // otherwise that disk could have the only replica
	}
	_, err := r.guest.Do(ctx, command)
	return err
}

// afterCuts mounts the guest's disk on this machine, and runs the cluster from it until it is
// whole.
func afterCuts(ctx context.Context, binary, dir, disk string, model *expected.Volume) (found Compared, err error) {
	mounted := filepath.Join(dir, "mounted")
	if err := os.Mkdir(mounted, 0o755); err != nil {
		return found, err
	}
	if _, err := run(ctx, "mount", "-o", "loop", disk, mounted); err != nil {
		return found, err
	}
	defer func() { err = errors.Join(err, exec.Command("umount", mounted).Run()) }()
	u, err := cluster.StartUp(ctx, binary, filepath.Join(mounted, "cluster"))
	if err != nil {
		return found, err
	}
	err = errors.Join(finalCheck(ctx, u, model), u.WaitWhole(ctx, wholeTimeout))
	if _, stopErr := u.Stop(); err != nil || stopErr != nil {
		return found, errors.Join(err, stopErr)
	}
	dirs := make([]string, powerServers)
	for i := range dirs {
		dirs[i] = filepath.Join(u.Dir, fmt.Sprintf("cs%d", i+1))
	}
	return Identical(ctx, binary, dirs, powerServers)
}

func finalCheck(ctx context.Context, u *cluster.Up, model *expected.Volume) error {
	client, err := nbd.Connect(u.NBD("v"))
	if err != nil {
		return err
	}
	defer client.Close()
	return model.VerifyCut(client)
}
