// Package keycheck finds out whether a host could unlock its disks at the next boot. The disk-key
// commands ask before they change a key, and one daemon of each host keeps asking for the cluster's
// health.
package keycheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/provision"
	"pstorage/cs/drive"
	"pstorage/cs/hotplug"
	"pstorage/cs/luks"
)

// The states of a disk in disk-key status.
const (
	Unlocked = "unlocked"
	Locked   = "locked"
	WrongKey = "wrong key"
	Missing  = "missing"
	Plain    = "not encrypted"
)

// Disk is a disk of this host, with the keys that open it.
type Disk struct {
	Mount       string   `json:"mount_point"`
	Device      string   `json:"device,omitempty"`
	State       string   `json:"state"`
	Generations []uint32 `json:"generations"` // the newest first
	// Retired says that a key which has left the host still opens the disk.
	Retired bool `json:"retired_key,omitempty"`

	Openers luks.Ring   `json:"-"` // the keys of Generations
	Header  luks.Device `json:"-"` // zero: it is missing, or not encrypted
}

// Survey returns the cluster's listed disks, and hotplugd's. Those are the other unlocked disks
// that have one of its servers, or that its key opens.
func Survey(ctx context.Context, env *cmdutil.Env, keys luks.Ring) (all []Disk, err error) {
	listed, err := provision.Disks(env)
	services, errServices := host.ReadServices(env.Layout())
	if err := errors.Join(err, errServices); err != nil {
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
		serves := slices.ContainsFunc(services, func(s host.Service) bool { return host.Within(s.Dir, d.Mount) })
		if i < ours || serves || len(found.Generations) > 0 {
			all = append(all, found)
		}
	}
	return all, nil
}

// LockedHotplug returns the attached hot-plug disks that are locked, and that one of the keys
// opens. Survey omits them: on a shared shelf they may be another host's, so only that host may
// change their key slots. It examines all disks, because they keep their data when hotplug.config
// changes. After an error, the list may be incomplete.
func LockedHotplug(ctx context.Context, env *cmdutil.Env, keys luks.Ring) (all []Disk, _ error) {
	c, errConfig := hotplug.LoadConfig(host.HotplugFile(env, ""))
	present, err := drive.List()
	if errors.Is(err, fs.ErrNotExist) { // a container may lack /sys/block
		err = nil
	}
	err = errors.Join(errConfig, err)
	for _, device := range present {
		locked, failure := mayBeLocked(ctx, device)
		if failure != nil && !mustBeReadable(c.Cluster != "" && c.Selects(device), device.NotLocal() == "", failure) {
			if !isInaccessible(failure) {
				env.Warn([]string{fmt.Sprintf("cannot check whether %s needs an old disk key: %v", device.Path(), failure)})
			}
			continue
		}
		if locked {
			var opened []Disk
			opened, failure = openedVolumes(ctx, device, keys)
			all = append(all, opened...)
		}
		if failure != nil {
			err = errors.Join(err, fmt.Errorf("cannot examine %s; repair or pull the disk: %w", device.Path(), failure))
		}
	}
	return all, cmp.Or(ctx.Err(), err)
}

// mustBeReadable reports whether a failure to read a disk is an error. Healthy hosts have devices
// that cannot be read, such as empty CD drives and the standby paths of a SAN.
func mustBeReadable(configured, local bool, failure error) bool {
	return configured || local && !isInaccessible(failure)
}

// isInaccessible is true for the disks of the host that a container sees, but cannot open.
func isInaccessible(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
}

// readTimeout lets a disk spin up.
const readTimeout = 30 * time.Second

// mayBeLocked abandons a read that hangs, because nothing can interrupt it.
func mayBeLocked(ctx context.Context, device drive.Disk) (bool, error) {
	var locked bool
	done := make(chan error, 1)
	go func() {
		var err error
		locked, err = device.MayBeLocked()
		done <- err
	}()
	select {
	case err := <-done:
		return locked, err
	case <-ctx.Done():
		return false, ctx.Err()
	case <-time.After(readTimeout):
		return false, errors.New("the disk does not respond")
	}
}

// openedVolumes returns the volumes of a hot-plug disk that one of the keys opens.
func openedVolumes(ctx context.Context, device drive.Disk, keys luks.Ring) (all []Disk, _ error) {
	content, err := device.Probe(ctx)
	if err != nil || !hotplug.IsLabelled(content) {
		return nil, err
	}
	for _, v := range content.Volumes {
		if !v.Encrypted() {
			continue
		}
		k := Disk{Device: device.Path()}
		if k.Header, err = device.Header(ctx, v); err == nil {
			k, err = k.tryKeys(ctx, keys, false)
		}
		if err != nil {
			return all, err
		}
		if len(k.Openers) > 0 {
			all = append(all, k)
		}
	}
	return all, nil
}

func examine(ctx context.Context, d provision.Disk, keys luks.Ring) (k Disk, err error) {
	k = Disk{Mount: d.Mount, State: Missing, Generations: []uint32{}}
	if file := d.Container(); file.Exists() {
		k.Device, k.Header = string(file), luks.Device{Path: string(file), UUID: d.UUID}
		return k.tryKeys(ctx, keys, d.Mounted())
	}
	device, v, err := drive.Locate(ctx, d.UUID, d.Mount)
	if err != nil {
		return k, ctx.Err()
	}
	if k.Device, k.State = device.Path(), Plain; !v.Encrypted() {
		return k, nil
	}
	if k.Header, err = device.Header(ctx, v); err != nil {
		return k, err
	}
	return k.tryKeys(ctx, keys, d.Mounted())
}

// tryKeys adds the generations that open an encrypted disk, and its state.
func (k Disk) tryKeys(ctx context.Context, keys luks.Ring, mounted bool) (Disk, error) {
	for _, key := range keys {
		accepted, err := k.Header.Accepts(ctx, key)
		if err != nil {
			return k, err
		}
		if accepted {
			k.Generations, k.Openers = append(k.Generations, key.Generation), append(k.Openers, key)
		}
	}
	if len(k.Openers) > 0 {
		var err error
		if k.Retired, err = k.Header.HasRetired(ctx); err != nil {
			return k, err
		}
	}
	switch {
	case len(keys) > 0 && len(k.Generations) == 0:
		k.State = WrongKey
	case mounted:
		k.State = Unlocked
	default:
		k.State = Locked
	}
	return k, nil
}

// IsCurrent reports whether the disk needs no older key, and accepts none.
func (k Disk) IsCurrent(keys luks.Ring) bool {
	return k.State == Plain || slices.Equal(k.Openers, keys[:1]) && !k.Retired
}
