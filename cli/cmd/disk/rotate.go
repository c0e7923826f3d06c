package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/plan"
	"pstorage/cli/print"
	"pstorage/cli/provision"
	"pstorage/cs/drive"
	"pstorage/cs/luks"
)

// The states of a disk in disk-key status.
const (
	stateUnlocked = "unlocked"
	stateLocked   = "locked"
	stateWrongKey = "wrong key"
	stateMissing  = "missing"
	statePlain    = "not encrypted"
)

// keyedDisk is a disk of this host, with the keys that open it.
type keyedDisk struct {
	Mount       string   `json:"mount_point"`
	Device      string   `json:"device,omitempty"`
	State       string   `json:"state"`
	Generations []uint32 `json:"generations"` // the newest first

	header luks.Device // zero: it is missing, or not encrypted
}

// keyStatus is the result of the disk-key commands.
type keyStatus struct {
	Source      string      `json:"source"` // file, command, passphrase or none
	Generations []keyView   `json:"generations"`
	Disks       []keyedDisk `json:"disks,omitempty"`
}

type keyView struct {
	Generation  uint32 `json:"generation"`
	Fingerprint string `json:"fingerprint"`
}

func newKeyStatus(store diskkey.Store, keys luks.Ring) keyStatus {
	s := keyStatus{Source: "none", Generations: views.Map(keys, func(k luks.Key) keyView { return keyView{k.Generation, k.Fingerprint()} })}
	if source, err := store.Source(); err == nil {
		s.Source = source.Kind()
	}
	return s
}

// survey returns the cluster's listed disks, and the others that its key has unlocked, which are
// hotplugd's.
func survey(ctx context.Context, env *cmdutil.Env, keys luks.Ring) (all []keyedDisk, err error) {
	listed, err := provision.Disks(env)
	if err != nil {
		return nil, err
	}
	disks := slices.DeleteFunc(slices.Clone(listed), func(d provision.Disk) bool { return d.Cluster != env.Cluster })
	ours := len(disks)
	for id, mount := range drive.Unlocked() {
		if !slices.ContainsFunc(listed, func(d provision.Disk) bool { return d.UUID == id }) {
			disks = append(disks, provision.Disk{UUID: id, Mount: mount})
		}
	}
	for i, d := range disks {
		found, err := examine(ctx, d, keys)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", d.Mount, err)
		}
		if i < ours || len(found.Generations) > 0 {
			all = append(all, found)
		}
	}
	return all, nil
}

func examine(ctx context.Context, d provision.Disk, keys luks.Ring) (k keyedDisk, err error) {
	k = keyedDisk{Mount: d.Mount, State: stateMissing, Generations: []uint32{}}
	if file := d.Container(); file.Exists() {
		k.Device, k.header = string(file), luks.Device{Path: string(file), UUID: d.UUID}
		return k.tryKeys(ctx, keys, d.Mounted())
	}
	device, v, err := drive.Locate(ctx, d.UUID, d.Mount)
	if err != nil {
		return k, ctx.Err()
	}
	if k.Device, k.State = device.Path(), statePlain; !v.Encrypted() {
		return k, nil
	}
	if k.header, err = device.Header(ctx, v); err != nil {
		return k, err
	}
	return k.tryKeys(ctx, keys, d.Mounted())
}

// tryKeys adds the generations that open an encrypted disk, and its state.
func (k keyedDisk) tryKeys(ctx context.Context, keys luks.Ring, mounted bool) (keyedDisk, error) {
	for _, key := range keys {
		accepted, err := k.header.Accepts(ctx, key)
		if err != nil {
			return k, err
		}
		if accepted {
			k.Generations = append(k.Generations, key.Generation)
		}
	}
	switch {
	case len(keys) > 0 && len(k.Generations) == 0:
		k.State = stateWrongKey
	case mounted:
		k.State = stateUnlocked
	default:
		k.State = stateLocked
	}
	return k, nil
}

// isCurrent reports whether the disk needs no older key, and accepts none.
func (k keyedDisk) isCurrent(keys luks.Ring) bool {
	return k.State == statePlain || slices.Equal(k.Generations, []uint32{keys[0].Generation})
}

func statusCommand(env *cmdutil.Env) *cobra.Command {
	var o keyOptions
	return o.bind(env, &cobra.Command{
		Use: "status", Short: "Show this host's disk key and the disks that it opens",
		Long: `Show the source of this host's disk key, the fingerprint of each generation, and the generations that
open each disk. Hosts with the same fingerprint have the same key.`,
		Example: "  pstorage disk-key status",
		Args:    cmdutil.Exactly(),
	}, o.status)
}

func (o *keyOptions) status(ctx context.Context, env *cmdutil.Env, store diskkey.Store, _ []string) error {
	if o.passphrase.path == "" {
		store.Ask = nil
	}
	keys, err := store.Keys(ctx)
	if err != nil {
		env.Warn([]string{err.Error()})
	}
	s := newKeyStatus(store, keys)
	if s.Disks, err = survey(ctx, env, keys); err != nil {
		return err
	}
	if store.Exists() {
		warnOfSwap(env)
	}
	return env.Show(s, s.text)
}

func warnOfSwap(env *cmdutil.Env) {
	swaps, _ := os.ReadFile("/proc/swaps") // a kernel without swap has no such file
	for line := range strings.Lines(string(swaps)) {
		path, _, _ := strings.Cut(line, " ")
		if strings.HasPrefix(path, "/") && !strings.HasPrefix(path, "/dev/zram") && !provision.IsEncrypted(env, path) {
			env.Warn([]string{"the swap space " + path + " is not encrypted, and may receive keys and data"})
		}
	}
}

func (s keyStatus) text(w io.Writer) error {
	keys := views.Map(s.Generations, func(k keyView) string { return fmt.Sprintf("%d (%s)", k.Generation, k.Fingerprint) })
	_, err := fmt.Fprintf(w, "Source:      %s\nGenerations: %s\n", s.Source, cmp.Or(strings.Join(keys, ", "), "-"))
	if err != nil || len(s.Disks) == 0 {
		return err
	}
	return print.List(w, []string{"MOUNT POINT", "DEVICE", "STATE", "GENERATIONS"}, s.Disks, func(k keyedDisk) []string {
		return []string{k.Mount, cmp.Or(k.Device, "-"), k.State, cmp.Or(strings.Trim(fmt.Sprint(k.Generations), "[]"), "-")}
	})
}

func rotateCommand(env *cmdutil.Env) *cobra.Command {
	var o keyOptions
	cmd := &cobra.Command{
		Use: "rotate [--export FILE | FILE]", Short: "Switch this host's disks to a new generation of the key",
		Long: `Switch this host's disks to the newest generation of the disk key, while they are in use. On the
first host, --export creates that generation and writes it to a new file, along with the older ones.
On every other host, specify that file. If the key comes from a command, put the file into the key
service, and run rotate without arguments.

An interruption, even a power failure, is harmless. Repeat the command to continue. The data keys
inside the LUKS headers do not change.`,
		Example: "  pstorage disk-key rotate --export /media/safe/pcs1-2.key\n  pstorage disk-key rotate pcs1-2.key",
		Args:    cmdutil.AtMost(1),
	}
	cmd.Flags().StringVar(&o.export, "export", "", "create a generation, and write the key to the new `FILE`")
	return o.bind(env, cmd, o.rotate)
}

func (o *keyOptions) rotate(ctx context.Context, env *cmdutil.Env, store diskkey.Store, args []string) error {
	present, err := store.Keys(ctx)
	if err != nil {
		return err
	}
	keys, err := o.nextKeys(env, present, args)
	if err != nil {
		return err
	}
	// No disk may depend on a key before the host can get it after a reboot.
	if !slices.Equal(keys, present) {
		if source, _ := store.Source(); source.Kind() == diskkey.Command {
			return provision.Refusef("the key command does not print %v yet; put the exported key into the key service, and repeat this command", keys[0])
		}
		if err := o.save(env, store, keys); err != nil {
			return err
		}
	}
	disks, err := survey(ctx, env, keys)
	if err != nil {
		return err
	}
	var steps plan.Plan
	var skipped []error
	for _, d := range disks {
		if len(d.Generations) > 0 {
			steps = append(steps, plan.Step{Title: fmt.Sprintf("switch %s to generation %d", d.Device, keys[0].Generation),
				Run: func(ctx context.Context, _ plan.Progress) error { return d.header.Rotate(ctx, keys) }})
		} else if d.State != statePlain {
			skipped = append(skipped, fmt.Errorf("the disk of %s was not rotated (%s); repeat this command later, or remove the disk", d.Mount, d.State))
		}
	}
	if err := errors.Join(steps.Run(ctx, env, plan.Options{}), errors.Join(skipped...)); err != nil {
		return err
	}
	return env.Print(newKeyStatus(store, keys), "this host's disks use %v", keys[0])
}

// nextKeys returns the keys after a rotation. An export that exists is that of an earlier attempt.
func (o *keyOptions) nextKeys(env *cmdutil.Env, present luks.Ring, args []string) (luks.Ring, error) {
	switch {
	case o.export != "" && len(args) > 0, o.export == "-":
		return nil, cmdutil.Usagef("specify either --export with a new file, or the file that another host has exported")
	case len(args) > 0:
		return readMerged(env, args[0], present)
	case o.export == "":
		return present, nil
	}
	keys, err := readMerged(env, o.export, present)
	if errors.Is(err, fs.ErrNotExist) {
		keys = present.Next(env.Cluster)
		return keys, exportTo(env, o.export, keys)
	}
	if err == nil {
		env.Warn([]string{o.export + " exists, so no new generation was created"})
	}
	return keys, err
}

func pruneCommand(env *cmdutil.Env) *cobra.Command {
	var o keyOptions
	return o.bind(env, &cobra.Command{
		Use: "prune", Short: "Delete the old generations of the key from this host",
		Long: `Delete all but the newest generation of the disk key from this host. The command refuses while a disk
of this host is missing or has not been rotated. Once every copy of an old generation is destroyed,
including exports, disks that missed the rotation are permanently unreadable.`,
		Example: "  pstorage disk-key prune",
		Args:    cmdutil.Exactly(),
	}, o.prune)
}

func (o *keyOptions) prune(ctx context.Context, env *cmdutil.Env, store diskkey.Store, _ []string) error {
	keys, err := store.Keys(ctx)
	if err != nil {
		return err
	}
	disks, err := survey(ctx, env, keys)
	if err != nil {
		return err
	}
	if len(keys) > 1 {
		if i := slices.IndexFunc(disks, func(d keyedDisk) bool { return !d.isCurrent(keys) }); i >= 0 {
			return provision.Refusef(`the disk of %s (%s) may need an old generation; run "pstorage disk-key rotate", or remove the disk`,
				disks[i].Mount, disks[i].State)
		}
		if source, _ := store.Source(); source.Kind() == diskkey.Command {
			return provision.Refusef("this host's disks need only %v; delete the other lines in the key service once all hosts report that", keys[0])
		}
		if err := o.save(env, store, keys[:1]); err != nil {
			return err
		}
	}
	return env.Print(newKeyStatus(store, keys[:1]), "this host has only %v", keys[0])
}
