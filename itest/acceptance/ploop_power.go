package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/ploop/descriptor"
)

// ploopStates has the sorted names of the files in each state of a disk.
type ploopStates map[descriptor.GUID][]string

// ploopChange is a command for the guest, and what the disk has after it.
type ploopChange struct {
	command string
	after   ploopStates
}

// ploopKinds are the kinds of change. The power is cut during each in turn.
var ploopKinds = []string{"add", "remove", "snapshot", "delete", "switch", "grow", "shrink", "convert", "copy"}

// cutDisk is a ploop disk in a guest whose power is cut.
type cutDisk struct {
	random  *rand.Rand
	guest   *cluster.Shell
	states  ploopStates // as acknowledged
	cutOff  ploopStates // as they are if the interrupted change was done
	files   int         // how many were added
	size    int         // MiB that it has at most
	changes int
	took    map[string]time.Duration // by kind, the last time
}

// ploopPower changes a mounted ploop disk in every way, and cuts the power in the middle.
func (j *runner) ploopPower(ctx context.Context) (string, error) {
	if err := guestImage(ctx); err != nil {
		return "", err
	}
	file := filepath.Join(j.dir, "disk")
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, 4<<30)); err != nil {
		return "", err
	}
	d := &cutDisk{random: rand.New(rand.NewPCG(j.seed, 43)), states: ploopStates{descriptor.Top: nil}, size: 200, took: map[string]time.Duration{}}
	for round := 0; round <= j.cuts; round++ {
		var err error
		if d.guest, err = j.bootShell(ctx, []string{"unshare", "--net"}, "guest", "ploop-power.sh", "-d", file, "-f", j.binary); err != nil {
			return "", err
		}
		err = d.round(ctx, round, round == j.cuts)
		if d.guest.Kill(); err != nil {
			return "", fmt.Errorf("after %d cuts: %w", round, err)
		}
	}
	return fmt.Sprintf("power cut %d times in %d changes; check found only images that were not closed; all states had their files and passed e2fsck", j.cuts, d.changes), nil
}

// round examines what the last cut has left, and changes the disk until the next one.
func (d *cutDisk) round(ctx context.Context, round int, last bool) error {
	ctx, cancel := context.WithTimeout(ctx, guestTime)
	defer cancel()
	prepare := d.recover
	if round == 0 {
		prepare = func(ctx context.Context) error { return doAll(ctx, d.guest, "create") }
	}
	if err := prepare(ctx); err != nil || last {
		return err
	}
	if err := doAll(ctx, d.guest, "attach"); err != nil {
		return err
	}
	kind := ploopKinds[round%len(ploopKinds)]
	// By its first time it is known how long this kind takes. The rest gives it something to work on.
	for _, kind := range []string{"add", "snapshot", "add", kind, "snapshot", "add"} {
		if err := d.do(ctx, kind); err != nil {
			return err
		}
	}
	for len(d.states) > 3 {
		if err := d.do(ctx, "delete"); err != nil {
			return err
		}
	}
	return d.cut(ctx, kind)
}

func (d *cutDisk) do(ctx context.Context, kind string) error {
	change, began := d.choose(kind), time.Now()
	err := doAll(ctx, d.guest, change.command)
	d.states, d.took[kind] = change.after, time.Since(began)
	return err
}

// cut cuts the power at a random time of a change.
func (d *cutDisk) cut(ctx context.Context, kind string) error {
	change, after := d.choose(kind), time.Duration(d.random.Int64N(int64(d.took[kind])))
	until, cancel := context.WithTimeout(ctx, after)
	defer cancel()
	_, err := d.guest.Do(until, change.command)
	d.guest.Kill()
	if d.cutOff = change.after; err == nil {
		d.states = change.after
	} else if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	fmt.Printf("      power cut %v after the beginning of: %s (done: %t)\n", after.Round(time.Millisecond), change.command, err == nil)
	return ctx.Err()
}

// choose returns a change of a kind. The disk has a file and a snapshot.
func (d *cutDisk) choose(kind string) ploopChange {
	d.changes++
	after, files := maps.Clone(d.states), d.states[descriptor.Top]
	snapshots := slices.DeleteFunc(slices.Sorted(maps.Keys(after)), func(id descriptor.GUID) bool { return id == descriptor.Top })
	command := kind
	switch kind {
	case "add":
		d.files++
		name := fmt.Sprintf("%04d", d.files)
		after[descriptor.Top], command = append(slices.Clone(files), name), "add "+name
	case "remove":
		after[descriptor.Top], command = files[1:], "remove "+files[0]
	case "snapshot":
		id := descriptor.GUID(fmt.Sprintf("{%08d-0000-0000-0000-000000000000}", d.changes))
		after[id], command = files, "online snapshot -u "+string(id)
	case "delete":
		id := snapshots[d.random.IntN(len(snapshots))]
		delete(after, id)
		command = "delete " + string(id)
	case "switch":
		id := snapshots[d.random.IntN(len(snapshots))]
		after[descriptor.Top], command = after[id], "offline snapshot-switch -u "+string(id)
	case "grow":
		d.size += 50
		command = fmt.Sprintf("online resize -s %dm", d.size)
	case "shrink":
		command = fmt.Sprintf("offline resize -s %dm", 180-d.changes%2*20)
	case "convert":
		command = "offline convert -v " + strconv.Itoa(1+d.random.IntN(2))
	}
	return ploopChange{command, after}
}

// recover repairs the disk, and compares all of its states with what was acknowledged.
func (d *cutDisk) recover(ctx context.Context) error {
	findings, err := d.guest.Do(ctx, "repair")
	if err != nil {
		return err
	}
	for line := range strings.Lines(findings) {
		if line = strings.TrimSpace(line); !strings.HasSuffix(line, ": the image was not closed") && !strings.HasSuffix(line, ": repaired") {
			return fmt.Errorf("a cut does not explain this: %s", line)
		}
	}
	ids, err := d.guest.Do(ctx, "snapshots")
	if err != nil {
		return err
	}
	found := ploopStates{}
	for _, id := range append(strings.Fields(ids), string(descriptor.Top)) {
		files, err := d.guest.Do(ctx, "examine "+id)
		if err != nil {
			return err
		}
		found[descriptor.GUID(id)] = strings.Fields(files)
	}
	if !maps.EqualFunc(found, d.states, slices.Equal) && !maps.EqualFunc(found, d.cutOff, slices.Equal) {
		return fmt.Errorf("the disk has %v, not %v or %v", found, d.states, d.cutOff)
	}
	d.states = found
	return nil
}
