package host

import (
	"pstorage/admin"
	"pstorage/cli/cmdutil"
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
