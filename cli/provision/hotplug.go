package provision

import (
	"context"
	"fmt"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cs/drive"
	"pstorage/cs/hotplug"
)

// MayHotplug is MayMount for hotplugd. That a disk has just appeared does not show that its last
// host has lost it: a shared shelf or LUN also appears after a rescan.
func MayHotplug(ctx context.Context, env *cmdutil.Env, claim *drive.Claim, v drive.Volume, wasMounted bool) error {
	if _, _, listed, err := Listed(env, claim.Content); err != nil {
		return err
	} else if listed {
		return fmt.Errorf(`it is in %s, so "pstorage unlock" mounts it`, listFile(env))
	}
	return Guard{Env: env, wasMounted: wasMounted}.MayMount(ctx, claim, v)
}

// IsHotplugged reports whether this host's hotplugd is configured to mount a target.
func IsHotplugged(ctx context.Context, env *cmdutil.Env, target string) bool {
	c, err := hotplug.LoadConfig(host.HotplugFile(env, ""))
	if err != nil || c.Cluster != "" && c.Cluster != env.Cluster {
		return false
	}
	device, err := drive.Find(target)
	if err != nil {
		return false
	}
	content, _ := device.Probe(ctx) // the plan for the disk reports errors
	_, _, listed, _ := Listed(env, content)
	return !listed && c.Manages(device, content)
}
