package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/host"
	"pstorage/cli/provision"
	"pstorage/cs/luks"
	"pstorage/cs/smart"
	"pstorage/meta/discovery"
)

// keyOptions are the flags of the disk-key commands.
type keyOptions struct {
	passphrase      passphraseFile
	export, command string
	protect, force  bool
	discards        bool // import --force
	changes         bool // the command changes the host's key or disks
	newPassphrase   bool // --passphrase was given
}

// KeyCommand returns `pstorage disk-key`.
func KeyCommand(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "disk-key", Short: "Manage the key that encrypts the cluster's disks",
		Long: `Manage this host's copy of the disk key, which unlocks every encrypted disk of the cluster. The
metadata servers store only its fingerprints, and are needed only to create a generation. New disks
are encrypted on every host that has the key.`,
		Example: "  pstorage disk-key create --export /media/safe/pcs1.key\n  pstorage disk-key status",
	}
	cmd.AddCommand(createCommand(env), importCommand(env), exportCommand(env), statusCommand(env), rotateCommand(env), pruneCommand(env))
	return cmd
}

// bind completes a command with the flag and the check that all have.
func (o *keyOptions) bind(env *cmdutil.Env, cmd *cobra.Command, run func(context.Context, *cmdutil.Env, diskkey.Store, []string) error) *cobra.Command {
	o.passphrase.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := env.NeedCluster(); err != nil {
			return err
		}
		if err := discovery.CheckName(env.Cluster); err != nil {
			return cmdutil.Coded(cmdutil.ExitUsage, err)
		}
		store := o.passphrase.store(env, env.Cluster)
		if o.changes {
			lock, err := store.Lock()
			if err != nil {
				return err
			}
			defer lock.Release()
			if restored, err := store.Recover(cmd.Context()); err != nil {
				return err
			} else if restored {
				env.Warn([]string{"the key command of an interrupted import does not work, so the previous key was restored"})
			}
		}
		o.newPassphrase = o.protect
		if source, _ := store.Source(); source.Kind() == diskkey.Passphrase && !cmd.Flags().Changed("passphrase") {
			o.protect = true
		}
		err := run(cmd.Context(), env, store, args)
		if errors.Is(err, diskkey.ErrMissing) {
			return cmdutil.Coded(cmdutil.ExitNotFound, err)
		}
		return provision.Explain(err)
	}
	return cmd
}

func (o *keyOptions) protectFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.protect, "passphrase", false, `protect this host's copy with a passphrase, which "pstorage unlock" asks for after each boot`)
}

func createCommand(env *cmdutil.Env) *cobra.Command {
	o := keyOptions{changes: true}
	cmd := &cobra.Command{
		Use: "create --export FILE", Short: "Create the cluster's disk key",
		Long: `Create the disk key, write it to a new file, and store it on this host. Run this once per cluster,
and import the file on the other hosts. Keep the file in a safe place outside the cluster. If all
copies of the key are lost, so is all data.`,
		Example: "  pstorage disk-key create --export /media/safe/pcs1.key",
		Args:    cmdutil.Exactly(),
	}
	cmd.Flags().StringVar(&o.export, "export", "", "write the key to the new `FILE` (required)")
	cmd.Flags().BoolVar(&o.force, "force", false, forceUsage)
	o.protectFlag(cmd)
	return o.bind(env, cmd, o.create)
}

func (o *keyOptions) create(ctx context.Context, env *cmdutil.Env, store diskkey.Store, _ []string) error {
	switch {
	case o.export == "" || o.export == "-":
		return cmdutil.Usagef("no export file specified; use --export FILE, because losing the key loses all data")
	case store.Exists():
		return provision.Refusef(`this host already has a disk key; use "pstorage disk-key rotate" to replace it`)
	case o.protect && store.Ask == nil:
		return diskkey.ErrNoTerminal
	}
	if _, err := os.Lstat(o.export); err == nil {
		return provision.Refusef(`%s already exists; choose another file, or if an interrupted run of this command wrote it, `+
			`continue with "pstorage disk-key import %[1]s"`, o.export)
	}
	status, _ := provision.Glance(ctx, env) // a new cluster does not run yet
	for _, d := range status.Disks {
		if slices.ContainsFunc(d.Uses, func(u views.DiskUse) bool { return u.Encryption == smart.DiskKey }) {
			return provision.Refusef(`host %s already uses a disk key; import that key with "pstorage disk-key import"`, d.Host)
		}
	}
	keys, err := o.newGeneration(ctx, env, nil)
	if err != nil {
		return err
	}
	if err := o.save(ctx, env, store, nil, keys); err != nil {
		return fmt.Errorf("%w; the key was exported, so continue with \"pstorage disk-key import %s\"", err, o.export)
	}
	return env.Print(newKeyStatus(store, keys), "created the disk key, %v; keep %s in a safe place outside the cluster", keys[0], o.export)
}

// exportTo refuses a file on a disk of the cluster, which the key is to protect or to unlock.
func exportTo(env *cmdutil.Env, file string, keys luks.Ring) error {
	dir, err := filepath.Abs(filepath.Dir(file))
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	disks, errDisks := provision.Disks(env)
	services, errServices := host.ReadServices(env.Layout())
	if err := errors.Join(err, errDisks, errServices); err != nil {
		return err
	}
	if slices.ContainsFunc(disks, func(d provision.Disk) bool { return host.Within(dir, d.Mount) }) ||
		slices.ContainsFunc(services, func(s host.Service) bool { return host.Within(dir, s.Dir) }) {
		return cmdutil.Usagef("%s is on a disk of the cluster; keep the key elsewhere", file)
	}
	return diskkey.Export(file, keys)
}

func importCommand(env *cmdutil.Env) *cobra.Command {
	o := keyOptions{changes: true}
	cmd := &cobra.Command{
		Use: "import FILE | --command COMMAND", Short: "Give this host the disk key",
		Long: `Store an exported key on this host, in addition to the generations that it has. FILE can be - for
standard input.

With --command, store a shell command instead, which runs as root whenever a disk is unlocked and
must print the exported key. Use it for a key service or a TPM. The service must not depend on this
cluster's volumes. The command is tested as it runs at boot, without your shell's variables.`,
		Example: "  pstorage disk-key import pcs1.key\n  pstorage disk-key import pcs1.key --passphrase\n" +
			"  pstorage disk-key import --command 'clevis decrypt < /etc/pstorage/pcs1.jwe'",
		Args: cmdutil.AtMost(1),
	}
	cmd.Flags().StringVar(&o.command, "command", "", "shell `COMMAND` that prints the key")
	cmd.Flags().BoolVar(&o.force, "force", false, "discard this host's present key and passphrase, unless an attached disk needs that key")
	o.protectFlag(cmd)
	return o.bind(env, cmd, o.importKey)
}

func (o *keyOptions) importKey(ctx context.Context, env *cmdutil.Env, store diskkey.Store, args []string) error {
	if (len(args) == 0) == (o.command == "") {
		return cmdutil.Usagef("specify either FILE or --command")
	}
	o.discards = o.force
	present, err := o.presentKeys(ctx, store)
	if err != nil {
		return err
	}
	kept := present
	if o.force {
		kept = nil
	}
	var keys luks.Ring
	if o.command != "" {
		keys, err = o.importCommand(ctx, env, store, present)
	} else if keys, err = readMerged(env, args[0], kept); err == nil {
		err = o.save(ctx, env, store, present, keys)
	}
	if err != nil {
		return err
	}
	return env.Print(newKeyStatus(store, keys), "imported the disk key, %v", keys[0])
}

// presentKeys returns the host's keys; nil: it has none, or with --force, they cannot be read.
func (o *keyOptions) presentKeys(ctx context.Context, store diskkey.Store) (luks.Ring, error) {
	if o.force {
		store.Ask = nil // the passphrase may be lost
	}
	keys, err := store.Keys(ctx)
	if err != nil && store.Exists() && !o.force {
		return nil, fmt.Errorf("cannot read this host's present key: %w; use --force to discard it", err)
	}
	return keys, nil
}

func (o *keyOptions) importCommand(ctx context.Context, env *cmdutil.Env, store diskkey.Store, present luks.Ring) (luks.Ring, error) {
	if err := checkIndependent(env, o.command); err != nil {
		return nil, err
	}
	source := diskkey.FromCommand(o.command)
	keys, err := store.Resolve(ctx, source)
	if err != nil {
		return nil, err
	}
	if dropped := present.Without(keys); len(dropped) > 0 && !o.force {
		return nil, provision.Refusef("the command does not print %v, which this host has; use --force to discard it", dropped[0])
	}
	return keys, o.install(ctx, env, store, source, present, keys)
}

// checkIndependent refuses a command that names a file on a disk which it is to unlock.
func checkIndependent(env *cmdutil.Env, command string) error {
	disks, err := provision.Disks(env)
	for _, word := range strings.FieldsFunc(command, func(r rune) bool { return strings.ContainsRune(" \t\n'\"<=;|()", r) }) {
		if filepath.IsAbs(word) && slices.ContainsFunc(disks, func(d provision.Disk) bool { return d.Cluster == env.Cluster && host.Within(word, d.Mount) }) {
			return provision.Refusef("%s is on a disk of the cluster, which is not mounted yet when the command runs at boot; move it", word)
		}
	}
	return err
}

func readMerged(env *cmdutil.Env, file string, present luks.Ring) (luks.Ring, error) {
	keys, err := diskkey.Read(env, file)
	if err != nil {
		return nil, err
	}
	if keys, err = present.Merge(keys); err != nil {
		return nil, provision.Refusef(`%s does not match this host's key: %w; "disk-key rotate %[1]s" switches this host's disks to it`, file, err)
	}
	return keys, nil
}

func exportCommand(env *cmdutil.Env) *cobra.Command {
	var o keyOptions
	return o.bind(env, &cobra.Command{
		Use: "export FILE", Short: "Write this host's disk key to a new file",
		Long:    `Write all generations of the disk key that this host has to a new file, or with - to standard output.`,
		Example: "  pstorage disk-key export /media/safe/pcs1.key\n  pstorage disk-key export - | ssh host2 pstorage disk-key import -",
		Args:    cmdutil.Exactly("FILE"),
	}, runExport)
}

func runExport(ctx context.Context, env *cmdutil.Env, store diskkey.Store, args []string) error {
	keys, err := store.Keys(ctx)
	if err != nil {
		return err
	}
	if args[0] == "-" {
		_, err := env.Out.Write(keys.Encode())
		return err
	}
	return env.Result(newKeyStatus(store, keys), exportTo(env, args[0], keys), "exported the disk key to %s", args[0])
}

// RequireCommand returns `pstorage require-encryption`.
func RequireCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "require-encryption on|off", Short: "Require that all data is encrypted at rest",
		Long: `Control whether the cluster requires encryption at rest. With "on", no chunk server can be created
in an unencrypted directory, and stat reports every chunk server, journal, read cache and metadata
server that is not encrypted. Existing servers keep running.

Any directory on dm-crypt counts as encrypted. List directories that are encrypted by other means,
such as ZFS, in /etc/pstorage/encrypted.list on their host.`,
		Example: "  pstorage require-encryption on",
		Args:    cmdutil.Exactly(`the argument "on" or "off"`), ValidArgs: []string{"on", "off"},
		RunE: env.RunE(runRequire),
	}
}

func runRequire(ctx context.Context, env *cmdutil.Env, args []string) error {
	value, text := "1", "encryption at rest is required"
	switch args[0] {
	case "on":
	case "off":
		value, text = "0", "encryption at rest is not required"
	default:
		return cmdutil.Usagef("invalid argument %q: must be on or off", args[0])
	}
	_, err := env.Admin().SetParameters(ctx, map[string]string{provision.RequiredParameter: value})
	return env.Result(map[string]bool{"encryption_required": value == "1"}, err, "%s", text)
}
