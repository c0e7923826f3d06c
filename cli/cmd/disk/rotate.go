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
	"pstorage/cli/internal/keycheck"
	"pstorage/cli/plan"
	"pstorage/cli/print"
	"pstorage/cli/provision"
	"pstorage/cs/luks"
	"pstorage/internal/gate"
)

// keyStatus is the result of the disk-key commands.
type keyStatus struct {
	Source      string          `json:"source"` // file, command, passphrase or none
	Generations []keyView       `json:"generations"`
	Disks       []keycheck.Disk `json:"disks,omitempty"`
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
	keys, err := store.KeysAtBoot(ctx)
	if err != nil {
		env.Warn([]string{err.Error()})
		keys, _ = store.Keys(ctx) // a command may work in this shell
	}
	if store.Interrupted() {
		env.Warn([]string{`an import of a key command has not finished; repeat it, or run "pstorage disk-key rotate", which restores the previous key if necessary`})
	}
	s := newKeyStatus(store, keys)
	if s.Disks, err = keycheck.Survey(ctx, env, keys); err != nil {
		return err
	}
	for _, d := range s.Disks {
		if d.Retired {
			env.Warn([]string{"a discarded key still opens the disk of " + d.Mount + `; run "pstorage disk-key rotate"`})
		}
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
	return print.List(w, []string{"MOUNT POINT", "DEVICE", "STATE", "GENERATIONS"}, s.Disks, func(k keycheck.Disk) []string {
		return []string{k.Mount, cmp.Or(k.Device, "-"), k.State, cmp.Or(strings.Trim(fmt.Sprint(k.Generations), "[]"), "-")}
	})
}

func rotateCommand(env *cmdutil.Env) *cobra.Command {
	o := keyOptions{changes: true}
	cmd := &cobra.Command{
		Use: "rotate [--export FILE | FILE]", Short: "Switch this host's disks to a new generation of the key",
		Long: `Switch this host's disks to the newest generation of the disk key, while they are in use. On the
first host, --export creates that generation and writes it to a new file, along with the older ones.
On every other host, specify that file. If the key comes from a command, put the file into the key
service, and run rotate without arguments.

The cluster lets only one host create each generation. If this host has another key for the newest
generation, its disks are switched to the one in FILE.

An interruption, even a power failure, is harmless. Repeat the command to continue. The data keys
inside the LUKS headers do not change.`,
		Example: "  pstorage disk-key rotate --export /media/safe/pcs1-2.key\n  pstorage disk-key rotate pcs1-2.key",
		Args:    cmdutil.AtMost(1),
	}
	cmd.Flags().StringVar(&o.export, "export", "", "create a generation, and write the key to the new `FILE`")
	cmd.Flags().BoolVar(&o.force, "force", false, forceUsage)
	return o.bind(env, cmd, o.rotate)
}

func (o *keyOptions) rotate(ctx context.Context, env *cmdutil.Env, store diskkey.Store, args []string) error {
	present, err := store.KeysAtBoot(ctx)
	if err != nil {
		return err
	}
	keys, err := o.nextKeys(ctx, env, present, args)
	if err != nil {
		return err
	}
	source, _ := store.Source()
	if source.Kind() == diskkey.Command && !slices.Equal(keys, present) {
		return provision.Refusef("the key command does not print %v yet; put the exported key into the key service, and repeat this command", keys[0])
	}
	all := slices.Concat(keys, present.Without(keys))
	disks, err := keycheck.Survey(ctx, env, all)
	if err != nil {
		return err
	}
	// No disk may depend on a key before the host can get it after a reboot. Only a disk whose key is
	// about to leave the host gets the new one earlier.
	for _, d := range disks {
		if len(d.Openers) > 0 && len(d.Openers.Without(keys)) == len(d.Openers) {
			if err := d.Header.Admit(ctx, keys[0], d.Openers); err != nil {
				return err
			}
		}
	}
	if !slices.Equal(keys, present) {
		if err := o.save(ctx, env, store, present, keys); err != nil {
			return err
		}
	}
	var steps plan.Plan
	var skipped []error
	for _, d := range disks {
		if len(d.Generations) > 0 {
			steps = append(steps, plan.Step{Title: fmt.Sprintf("switch %s to generation %d", d.Device, keys[0].Generation),
				Run: func(ctx context.Context, _ plan.Progress) error { return d.Header.Rotate(ctx, all) }})
		} else if d.State != keycheck.Plain {
			skipped = append(skipped, fmt.Errorf("the disk of %s was not rotated (%s); repeat this command later, or remove the disk", d.Mount, d.State))
		}
	}
	if err := errors.Join(steps.Run(ctx, env, plan.Options{}), errors.Join(skipped...)); err != nil {
		return err
	}
	warnOfLockedHotplug(ctx, env, keys)
	return env.Print(newKeyStatus(store, keys), "this host's disks use %v", keys[0])
}

// warnOfLockedHotplug does not fail the rotation, because the disks may be another host's.
func warnOfLockedHotplug(ctx context.Context, env *cmdutil.Env, keys luks.Ring) {
	disks, err := keycheck.LockedHotplug(ctx, env, keys)
	if err != nil {
		env.Warn([]string{"cannot check the locked hot-plug disks: " + err.Error()})
	}
	for _, d := range disks {
		if !d.IsCurrent(keys) {
			env.Warn([]string{"the locked hot-plug disk " + d.Device + " was not rotated; " + hotplugAdvice})
		}
	}
}

// nextKeys returns the keys after a rotation, once the cluster has no objection to the newest. An
// export that exists is that of an earlier attempt.
func (o *keyOptions) nextKeys(ctx context.Context, env *cmdutil.Env, present luks.Ring, args []string) (luks.Ring, error) {
	if o.export != "" && len(args) > 0 || o.export == "-" {
		return nil, cmdutil.Usagef("specify either --export with a new file, or the file that another host has exported")
	}
	file, offered := o.export, present
	if len(args) > 0 {
		file = args[0]
	}
	if file != "" {
		var err error
		if offered, err = diskkey.Read(env, file); o.export != "" && errors.Is(err, fs.ErrNotExist) {
			return o.newGeneration(ctx, env, present)
		} else if err != nil {
			return nil, err
		}
	}
	if o.export != "" {
		if offered[0].Generation < present[0].Generation {
			return nil, provision.Refusef("%s already exists, and lacks this host's %v; choose another file", o.export, present[0])
		}
		env.Warn([]string{o.export + " exists, so no new generation was created"})
	}
	r := openRegistry(ctx, env)
	defer r.env.Close()
	keys, err := present.Merge(offered)
	if err != nil {
		if !r.has(offered[0]) || r.known[0].Generation != offered[0].Generation {
			return nil, provision.Refusef(`%s does not match this host's key: %w; the cluster must be running, and the file must `+
				`have its newest generation (see "pstorage stat")`, file, err)
		}
		keys = offered
	}
	// A key that was only exported so far may be one of two that were created at once.
	settled := o.export == "" || slices.Contains(present, keys[0])
	_, err = gate.Open(ctx, keys[0].ID(), r.claim(env, keys[0], settled || o.force))
	return keys, err
}

func pruneCommand(env *cmdutil.Env) *cobra.Command {
	o := keyOptions{changes: true}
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
	keys, err := store.KeysAtBoot(ctx)
	if err != nil {
		return err
	}
	disks, err := keycheck.Survey(ctx, env, keys)
	if err != nil {
		return err
	}
	if len(keys) > 1 {
		if i := slices.IndexFunc(disks, func(d keycheck.Disk) bool { return !d.IsCurrent(keys) }); i >= 0 {
			return provision.Refusef(`the disk of %s (%s) may need an old generation; run "pstorage disk-key rotate", or remove the disk`,
				disks[i].Mount, disks[i].State)
		}
		if source, _ := store.Source(); source.Kind() == diskkey.Command {
			if _, err := gate.Open(ctx, store.Path(), o.noDiskNeeds(env, keys, keys[:1])); err != nil {
				return err
			}
			return provision.Refusef("this host's disks need only %v; delete the other lines in the key service once all hosts report that", keys[0])
		}
		if err := o.save(ctx, env, store, keys, keys[:1]); err != nil {
			return err
		}
	}
	return env.Print(newKeyStatus(store, keys[:1]), "this host has only %v", keys[0])
}
