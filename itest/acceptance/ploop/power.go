package ploop

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/itest/harness/mounts"
	"pstorage/ploop/descriptor"
)

// ploopCommandTimeout bounds each command of the trial.
const ploopCommandTimeout = 3 * time.Minute

// ploopStates has the sorted names of the files in each state of a disk.
type ploopStates map[descriptor.GUID][]string

// ploopChange is a function of the trial's script, and what the disk has after it.
type ploopChange struct {
	command string
	after   ploopStates
}

// ploopKinds are the kinds of change. The power is cut during each in turn.
var ploopKinds = []string{"add", "remove", "snapshot", "delete", "switch", "grow", "shrink", "convert", "copy"}

// cutDisk is a ploop disk whose power is cut.
type cutDisk struct {
	random         *rand.Rand
	namespace      *mounts.Namespace
	dir, functions string      // the trial's folder, and the path of its script
	states         ploopStates // as acknowledged
	cutOff         ploopStates // as they are if the interrupted change was done
	files          int         // how many were added
	size           int         // MiB that it has at most
	changes        int
	interrupted    int                      // how many cuts came before the command had ended
	took           map[string]time.Duration // by kind, the last time
}

// ploopPower changes a mounted ploop disk in every way, and cuts the power in the middle.
func (j *runner) ploopPower(ctx context.Context) (said string, err error) {
	d := &cutDisk{dir: j.Dir, random: rand.New(rand.NewPCG(j.Seed, 43)), states: ploopStates{descriptor.Top: nil}, size: 200, took: map[string]time.Duration{}}
	if d.functions, err = filepath.Abs("itest/acceptance/ploop-power.sh"); err != nil {
		return "", err
	}
	if d.namespace, err = mounts.New(); err != nil {
		return "", err
	}
	defer func() {
		_, unmounted := d.run(context.WithoutCancel(ctx), "unmount")
		err = errors.Join(err, unmounted, d.namespace.Close())
	}()
	if _, err := d.run(ctx, "create "+j.Binary); err != nil {
		return "", err
	}
	for round := range j.Cuts {
		if err := d.round(ctx, ploopKinds[round%len(ploopKinds)]); err != nil {
			return "", fmt.Errorf("round %d: %w", round+1, err)
		}
	}
	return fmt.Sprintf("power cut %d times, %d of them before the command had ended; "+
		"check found only images that were not closed; all states had their files and passed e2fsck",
		j.Cuts, d.interrupted), nil
}

// run calls a function of the trial's script.
func (d *cutDisk) run(ctx context.Context, command string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, ploopCommandTimeout)
	defer cancel()
	out, err := d.namespace.Run(ctx, d.dir, fmt.Sprintf("bash -c '. %q; %s' 2>&1", d.functions, command))
	return strings.TrimSpace(out), err
}

// round changes the disk, cuts the power during a change of one kind, and examines what is left.
func (d *cutDisk) round(ctx context.Context, kind string) error {
	if _, err := d.run(ctx, "attach"); err != nil {
		return err
	}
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
	if err := d.cut(ctx, kind); err != nil {
		return err
	}
	return d.recover(ctx)
}

func (d *cutDisk) do(ctx context.Context, kind string) error {
	change, began := d.choose(kind), time.Now()
	_, err := d.run(ctx, change.command)
	d.states, d.took[kind] = change.after, time.Since(began)
	return err
}

// cut cuts the power at a random time of a change.
func (d *cutDisk) cut(ctx context.Context, kind string) error {
	change, seconds := d.choose(kind), d.random.Float64()*d.took[kind].Seconds()
	outcome, err := d.run(ctx, fmt.Sprintf("cut_power %.3f %s", seconds, change.command))
	if d.cutOff = change.after; outcome == "done" {
		d.states = change.after
	} else {
		d.interrupted++
	}
	fmt.Printf("      power cut after %.3f s of %s: %s\n", seconds, change.command, outcome)
	return err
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
		command = fmt.Sprintf("grow %dm", d.size)
	case "shrink":
		command = fmt.Sprintf("offline resize -s %dm", 180-d.changes%2*20)
	case "convert":
		command = "offline convert -v " + strconv.Itoa(1+d.random.IntN(2))
	}
	return ploopChange{command, after}
}

// recover repairs the disk, and compares all of its states with what was acknowledged.
func (d *cutDisk) recover(ctx context.Context) error {
	findings, err := d.run(ctx, "repair")
	if err != nil {
		return err
	}
	for line := range strings.Lines(findings) {
		if line = strings.TrimSpace(line); !strings.HasSuffix(line, ": the image was not closed") && !strings.HasSuffix(line, ": repaired") {
			return fmt.Errorf("a cut does not explain this: %s", line)
		}
	}
	ids, err := d.run(ctx, "snapshots")
	if err != nil {
		return err
	}
	found := ploopStates{}
	for _, id := range append(strings.Fields(ids), string(descriptor.Top)) {
		files, err := d.run(ctx, "examine "+id)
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
