package disk

import (
	"context"
	"fmt"
	"slices"

	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/internal/keycheck"
	"pstorage/cli/provision"
	"pstorage/cs/luks"
	"pstorage/internal/gate"
)

// save stores keys on the host in place of the present ones, which are nil if they are unknown.
func (o *keyOptions) save(ctx context.Context, env *cmdutil.Env, store diskkey.Store, present, keys luks.Ring) error {
	before, _ := store.Source() // there may be none
	if o.protect {
		return o.saveProtected(ctx, env, store, before, present, keys)
	}
	if err := o.install(ctx, env, store, diskkey.FromKeys(keys), present, keys); err != nil {
		return err
	}
	if (before == "" || before.Kind() != diskkey.File) && !provision.IsEncrypted(env, store.Path()) {
		env.Warn([]string{"the system disk now holds the key, in " + store.Path() + "; this protects removed disks, but not a stolen host"})
	}
	return nil
}

// saveProtected keeps the passphrase unless a new one is asked for. An unlocked key does not prove
// that the administrator knows it, so a wrong --passphrase-file would otherwise change it
// unnoticed.
func (o *keyOptions) saveProtected(ctx context.Context, env *cmdutil.Env, store diskkey.Store, before diskkey.Source, present, keys luks.Ring) (err error) {
	if store.Ask == nil {
		return diskkey.ErrNoTerminal
	}
	var passphrase string
	var checks []gate.Check
	if before.Kind() == diskkey.Passphrase && !o.discards {
		if passphrase, err = store.Ask(false); err != nil {
			return err
		}
		old := passphrase
		checks = append(checks, gate.Check{Question: "the passphrase is right", Run: func(context.Context) gate.Verdict {
			if err := before.CheckPassphrase(old); err != nil {
				return gate.Needed(fmt.Errorf(`%w; "disk-key import FILE --passphrase --force" replaces a lost one`, err))
			}
			return gate.Clear()
		}})
	}
	if o.newPassphrase || len(checks) == 0 {
		if passphrase, err = store.Ask(true); err != nil {
			return err
		}
	}
	source, err := diskkey.Protect(keys, passphrase)
	if err == nil {
		err = o.install(ctx, env, store, source, present, keys, checks...)
	}
	if err != nil {
		return err
	}
	return store.Remember(source, keys)
}

// install makes a source the host's. It is the only way by which a command replaces one.
func (o *keyOptions) install(ctx context.Context, env *cmdutil.Env, store diskkey.Store, source diskkey.Source,
	present, keys luks.Ring, more ...gate.Check) error {
	if !store.Exists() {
		return store.Save(source)
	}
	permit, err := gate.Open(ctx, store.Path(), o.noDiskNeeds(env, present, keys), more...)
	if err != nil {
		return err
	}
	if err := retire(ctx, env, present.Without(keys)); err != nil {
		return err
	}
	return store.Replace(ctx, permit, source, keys)
}

// retire marks the key slots of keys that are about to leave the host. Nothing could identify those
// slots afterward.
func retire(ctx context.Context, env *cmdutil.Env, dropped luks.Ring) error {
	if len(dropped) == 0 {
		return nil
	}
	disks, err := keycheck.Survey(ctx, env, dropped)
	for _, d := range disks {
		if err == nil && len(d.Openers) > 0 {
			err = d.Header.Retire(ctx, d.Openers)
		}
	}
	return err
}

// noDiskNeeds checks that each disk which the present keys may open also opens with the new ones.
// Only "import --force" disregards the disks that are missing.
func (o *keyOptions) noDiskNeeds(env *cmdutil.Env, present, keys luks.Ring) gate.Check {
	return gate.Check{Question: "a disk needs this host's present key", Run: func(ctx context.Context) gate.Verdict {
		dropped := present.Without(keys)
		if present != nil && len(dropped) == 0 {
			return gate.Clear()
		}
		disks, err := keycheck.Survey(ctx, env, slices.Concat(keys, dropped))
		if err != nil {
			return gate.Unknown(err)
		}
		for _, d := range disks {
			switch {
			case d.State == keycheck.Plain, len(d.Openers.Without(dropped)) > 0:
			case d.State == keycheck.Missing && !o.discards:
				return gate.Unknown(provision.Refusef("the disk of %s is missing; attach it, or remove the disk", d.Mount))
			case d.State != keycheck.Missing && (present == nil || len(d.Openers) > 0):
				return gate.Needed(provision.Refusef(`the new key does not open the disk of %s, so the present key was kept; `+
					`use the right key, switch the disk with "pstorage disk-key rotate FILE", or remove the disk`, d.Mount))
			}
		}
		return noHotplugDiskNeeds(ctx, env, keys, dropped)
	}}
}

// hotplugAdvice is the remedy for a locked hot-plug disk that has missed a rotation.
const hotplugAdvice = `let hotplugd unlock it and run "pstorage disk-key rotate", or pull the disk`

// noHotplugDiskNeeds checks that no locked hot-plug disk opens only with a dropped key.
func noHotplugDiskNeeds(ctx context.Context, env *cmdutil.Env, keys, dropped luks.Ring) gate.Verdict {
	if len(dropped) == 0 {
		return gate.Clear()
	}
	disks, err := keycheck.LockedHotplug(ctx, env, slices.Concat(keys, dropped))
	if err != nil {
		return gate.Unknown(err)
	}
	for _, d := range disks {
		if len(d.Openers.Without(dropped)) == 0 {
			return gate.Needed(provision.Refusef("the locked hot-plug disk %s still needs %v, so that key was kept; %s",
				d.Device, d.Openers[0], hotplugAdvice))
		}
	}
	return gate.Clear()
}
