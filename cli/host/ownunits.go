package host

import (
	"context"
	"fmt"
	"slices"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/systemd"
	"pstorage/meta/discovery"
)

// CheckUnitsAvailable fails if this host's metadata server and front ends belong to another
// cluster. There is only one unit of each.
func CheckUnitsAvailable(env *cmdutil.Env) error {
	settings, err := Settings(env)
	named := settings.Get("CLUSTER")
	if named != "" && named != env.Cluster && cmdutil.IsDir(discovery.Paths(env.Root(), named).Etc) {
		return admin.Errorf(admin.Refused, "this host's units belong to cluster %s; use auth-node and make-cs to add the host to a second "+
			"cluster, or clear CLUSTER in %s if it has left the first", named, settingsFile(env))
	}
	return err
}

// ClaimUnits has the units start their daemons for this command's cluster.
func ClaimUnits(env *cmdutil.Env) error {
	if err := CheckUnitsAvailable(env); err != nil {
		return err
	}
	before, err := Settings(env)
	if err != nil {
		return err
	}
	return saveSettings(env, before, before.Set("CLUSTER", env.Cluster))
}

// ReleaseUnits undoes ClaimUnits: it stops and disables the units of this command's cluster.
func ReleaseUnits(ctx context.Context, env *cmdutil.Env) error {
	before, err := Settings(env)
	if err != nil || before.Get("CLUSTER") != env.Cluster {
		return err
	}
	if HasUnit(ctx, env, systemd.FrontEnds) {
		if err := systemd.Disable(ctx, systemd.FrontEnds, systemd.MetadataServer); err != nil {
			return err
		}
	}
	return saveSettings(env, before, before.Set("CLUSTER", ""))
}

// hiddenDirs are those that ProtectHome= and PrivateTmp= hide from the servers' units.
var hiddenDirs = []string{"/home", "/root", "/run/user", "/tmp", "/var/tmp"}

// CheckVisible fails if the servers' units cannot see a directory, given its absolute paths.
func CheckVisible(paths ...string) error {
	for _, hidden := range hiddenDirs {
		if slices.ContainsFunc(paths, func(path string) bool { return Within(path, hidden) }) {
			return fmt.Errorf("%s is below %s, which the systemd units of the servers cannot access", paths[0], hidden)
		}
	}
	return nil
}
