package provision

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/plan"
	"pstorage/cs/luks"
)

// HasKey reports whether this host has a source of the cluster's disk key.
func HasKey(env *cmdutil.Env) bool { return diskkey.Of(env, env.Cluster).Exists() }

// ShareKey returns the secret with which AdoptKey gives another host the same source of the disk
// key; nil: this host has none.
func ShareKey(_ context.Context, env *cmdutil.Env) ([]byte, error) {
	source, err := diskkey.Of(env, env.Cluster).Source()
	if errors.Is(err, diskkey.ErrMissing) {
		return nil, nil
	}
	return []byte(source), err
}

// AdoptKey stores the result of ShareKey, unless the host has a key or the options name a source.
func AdoptKey(ctx context.Context, env *cmdutil.Env, shared []byte, o Options) error {
	if len(shared) == 0 || HasKey(env) || o.KeyFile != "" || o.KeyCommand != "" {
		return nil
	}
	store := diskkey.Of(env, env.Cluster)
	if _, err := store.Resolve(ctx, diskkey.Source(shared)); err != nil && !errors.Is(err, diskkey.ErrLocked) {
		return err
	}
	return store.Save(diskkey.Source(shared))
}

// KeySteps returns the step that gives the host the disk key that the options name or ask for, if
// it has none. It sets o.Encrypt if the host has a key afterwards.
func KeySteps(ctx context.Context, env *cmdutil.Env, o *Options) (plan.Plan, error) {
	if err := o.complete(env); err != nil || !o.Encrypt {
		return nil, err
	}
	store := diskkey.Of(env, env.Cluster)
	if store.Exists() {
		return nil, checkExport(ctx, env, store, o.KeyFile)
	}
	step := func(title string, run func() error) plan.Plan {
		return plan.Plan{{Title: title, Run: func(context.Context, plan.Progress) error { return run() }}}
	}
	switch {
	case o.KeyCommand != "" && o.KeyFile != "":
		return nil, cmdutil.Usagef("--disk-key cannot be combined with --disk-key-command")
	case o.KeyCommand != "":
		source := diskkey.FromCommand(o.KeyCommand)
		_, err := store.Resolve(ctx, source)
		return step("save the command that prints the disk key", func() error { return store.Save(source) }), err
	case o.KeyFile == "" && !o.NewKey:
		return nil, cmdutil.Usagef(`this host has no disk key; use --disk-key FILE, or run "pstorage disk-key create" if the cluster has none`)
	}
	file := cmp.Or(o.KeyFile, env.Cluster+".key")
	keys, err := diskkey.Read(env, file)
	if !errors.Is(err, fs.ErrNotExist) || !o.NewKey {
		return step("store the disk key from "+file+" in "+store.Path(), func() error { return store.Save(diskkey.FromKeys(keys)) }), err
	}
	return step("create the disk key, and export it to "+file, func() error {
		keys := luks.Ring{}.Next(env.Cluster)
		if err := diskkey.Export(file, keys); err != nil {
			return err
		}
		env.Warn([]string{"move " + file + " to a safe place outside the cluster; if all copies of the key are lost, so is all data"})
		return store.Save(diskkey.FromKeys(keys))
	}), nil
}

// RecordKey makes the host's key that of a new cluster, so that no other host can create one while
// this host is down. A failure is only a warning, because a running host also reports its key.
func RecordKey(ctx context.Context, env *cmdutil.Env) {
	keys, err := diskkey.Of(env, env.Cluster).Keys(ctx)
	if err == nil {
		name, _ := os.Hostname() // it is only for people
		err = env.Admin().RecordDiskKey(ctx, admin.DiskKey{Generation: keys[0].Generation, ID: keys[0].ID(), Host: name})
	}
	if err != nil {
		env.Warn([]string{"the disk key was not recorded in the cluster: " + err.Error() + `; run "pstorage disk-key rotate" to record it`})
	}
}

// checkExport keeps the user from taking a file for the export of the key that the host has.
func checkExport(ctx context.Context, env *cmdutil.Env, store diskkey.Store, file string) error {
	if file == "" {
		return nil
	}
	exported, err := diskkey.Read(env, file)
	if errors.Is(err, fs.ErrNotExist) {
		env.Warn([]string{"this host already has a disk key, so " + file + ` is not used; "pstorage disk-key export" writes the key to a file`})
		return nil
	}
	keys, errKeys := store.Keys(ctx)
	if err := errors.Join(err, errKeys); err != nil {
		return err
	}
	if !slices.Contains(exported, keys[0]) {
		return Refusef(`%s lacks this host's disk key, %v; see "pstorage disk-key status"`, file, keys[0])
	}
	return nil
}
