package disk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/diskkey"
	"pstorage/cli/provision"
	"pstorage/internal/retry"
)

const (
	// unlockInterval is the pause between attempts to mount a disk.
	unlockInterval = 5 * time.Second
	// bootDelay is how long a disk or key service that hangs may delay the host's servers.
	bootDelay = 15 * time.Second
)

// passphraseFile is the flag that replaces the prompt for the passphrase.
type passphraseFile struct{ path string }

func (p *passphraseFile) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&p.path, "passphrase-file", "", "read the passphrase of the disk key from `FILE` instead of prompting")
}

func (p *passphraseFile) store(env *cmdutil.Env, cluster string) diskkey.Store {
	store := diskkey.Of(env, cluster)
	if p.path != "" {
		read := sync.OnceValues(func() (cmdutil.Passwords, error) { return cmdutil.ReadPasswordFile(p.path) }) // it may be a pipe
		store.Ask = func(bool) (string, error) {
			readings, err := read()
			if err != nil {
				return "", err
			}
			return readings[0], nil
		}
	}
	return store
}

type unlockOptions struct {
	passphrase passphraseFile
	wait       bool
	takeOver   bool
	failed     map[provision.Disk]error // in the last attempt
}

// UnlockCommand returns `pstorage unlock`.
func UnlockCommand(env *cmdutil.Env) *cobra.Command {
	var o unlockOptions
	cmd := &cobra.Command{
		Use: "unlock [MOUNT-POINT... | DEVICE]", Short: "Unlock and mount this host's disks",
		Long: `Unlock and mount the disks in /etc/pstorage/disks.list, or only those with the given mount points.
Given an encrypted DEVICE of the cluster, add it to that list first, as after a reinstallation. The
command needs no running cluster, and never formats a disk.

Under systemd, this happens at boot. Run the command yourself if the disk key is protected by a
passphrase, which it asks for once per boot. The servers then start automatically.`,
		Example: "  pstorage unlock\n  pstorage -c pcs1 unlock /dev/sdb",
		RunE:    env.RunE(o.run),
	}
	o.passphrase.add(cmd)
	provision.AddTakeOverFlag(cmd, &o.takeOver)
	cmd.Flags().BoolVar(&o.wait, "wait", false, "retry until the disks and their key are available")
	return cmd
}

func (o *unlockOptions) run(ctx context.Context, env *cmdutil.Env, mounts []string) error {
	if len(mounts) == 1 && provision.IsDevice(mounts[0]) {
		return o.adopt(ctx, env, mounts[0])
	}
	if o.takeOver && (len(mounts) == 0 || o.wait) {
		return cmdutil.Usagef("--take-over needs a mount point or a device, and cannot be combined with --wait")
	}
	notify := func(state string) { _ = daemon.Notify(env.Getenv("NOTIFY_SOCKET"), state) } // systemd reports its absence
	defer time.AfterFunc(bootDelay, func() { notify(daemon.Ready) }).Stop()
	announcer := &announcer{env: env}
	defer announcer.stop()
	for reported := ""; ; {
		err := o.attempt(ctx, env, mounts)
		notify(daemon.Ready)
		if err == nil || !o.wait || cmdutil.ExitCode(err) == cmdutil.ExitNotFound {
			return err
		}
		if err.Error() != reported {
			reported = err.Error()
			notify("STATUS=" + reported)
			env.Warn([]string{reported})
			announcer.announce(ctx, o.failed)
		}
		if err := retry.Sleep(ctx, unlockInterval); err != nil {
			return err
		}
	}
}

func (o *unlockOptions) adopt(ctx context.Context, env *cmdutil.Env, device string) error {
	if err := o.unlockKeys(ctx, env); err != nil {
		return err
	}
	d, err := provision.Adopt(ctx, env, device, o.takeOver)
	return env.Done(provision.Explain(err), "mounted %s", d.Mount)
}

func (o *unlockOptions) attempt(ctx context.Context, env *cmdutil.Env, mounts []string) error {
	disks, err := provision.Disks(env)
	if err != nil {
		return err
	}
	for _, mount := range mounts {
		if !slices.ContainsFunc(disks, func(d provision.Disk) bool { return d.Mount == mount }) {
			return cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%s is not the mount point of a disk in /etc/pstorage/disks.list", mount))
		}
	}
	if len(mounts) == 0 {
		if err := o.unlockKeys(ctx, env); err != nil {
			return err
		}
	}
	var errs []error
	o.failed = map[provision.Disk]error{}
	for _, d := range disks {
		if len(mounts) > 0 && !slices.Contains(mounts, d.Mount) || d.Mounted() {
			continue
		}
		if err := o.attach(ctx, env, d); err != nil {
			o.failed[d] = err
			errs = append(errs, fmt.Errorf("cannot mount %s: %w", d.Mount, provision.Explain(err)))
		} else {
			env.Say("mounted %s", d.Mount)
			if len(provision.OnNetwork(d)) > 0 { // the generator could not see that before the login
				errs = append(errs, provision.Reload(ctx, env))
			}
		}
	}
	return errors.Join(errs...)
}

func (o *unlockOptions) attach(ctx context.Context, env *cmdutil.Env, d provision.Disk) error {
	key := o.passphrase.store(env, d.Cluster)
	if o.takeOver {
		return d.TakeOver(ctx, env, key)
	}
	if err := d.CheckNotMoved(ctx, env); err != nil {
		return err
	}
	return d.Attach(ctx, env, key)
}

// unlockKeys asks for the passphrases first. Hotplugd needs them too, and its disks are not listed.
func (o *unlockOptions) unlockKeys(ctx context.Context, env *cmdutil.Env) error {
	for _, cluster := range diskkey.Clusters(env) {
		store := o.passphrase.store(env, cluster)
		if source, _ := store.Source(); source.Kind() != diskkey.Passphrase {
			continue
		}
		if store.Ask == nil && !o.wait {
			store.Ask = func(bool) (string, error) { return "", diskkey.ErrNoTerminal }
		}
		if _, err := store.Keys(ctx); err != nil {
			return err
		}
	}
	return nil
}
