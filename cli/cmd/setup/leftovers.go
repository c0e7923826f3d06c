package setup

import (
	"context"
	"fmt"
	"slices"

	"github.com/google/uuid"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/diskkey"
	"pstorage/cli/host"
	"pstorage/cli/provision"
	"pstorage/cs"
	"pstorage/meta/trust"
)

func (j *joiner) cleanAdvice() string {
	return fmt.Sprintf(`if the host has left that cluster, run "pstorage -c %s host clean" first`, j.env.Cluster)
}

// checkNoForeignServers refuses the servers of other clusters, whose IDs could pass for this one's.
// The plan judges devices, because it may erase them.
func (j *joiner) checkNoForeignServers(ctx context.Context, own *trust.Credentials, services []host.Service) error {
	var cluster uuid.UUID
	if own != nil {
		cluster = own.Identity.Cluster
	} else {
		cluster = j.token.ClusterID
	}
	dirs := views.Map(services, func(s host.Service) string { return s.Dir })
	dirs = slices.Concat(dirs, slices.DeleteFunc(j.targets(), provision.IsDevice), []string{systemMetadataDir(j.env)})
	for i, dir := range dirs {
		for _, r := range provision.Residents(ctx, j.env, dir) {
			if r.ClusterID == cluster || r.ClusterID == uuid.Nil {
				continue
			}
			advice := "move that directory away"
			if i < len(services) {
				advice = j.cleanAdvice()
			}
			return admin.Errorf(admin.Refused, "%s contains %s of another cluster (%s, ID %s); %s", dir, r.Name(), r.Cluster, r.ClusterID, advice)
		}
	}
	return nil
}

// checkNotDropped refuses to resume the chunk servers that the cluster has dropped. A host with
// such directories has authenticated in firstSteps.
func (j *joiner) checkNotDropped(ctx context.Context, dirs []string) error {
	if !j.authenticated || len(dirs) == 0 {
		return nil
	}
	services, err := host.ReadServices(j.env.Layout())
	if err != nil {
		return err
	}
	status, err := j.env.Admin().Status(ctx, 0)
	for _, dir := range dirs {
		id, _ := cs.LoadIdentity(dir) // ServerSteps has reported damage
		advice := "delete that directory"
		if disk, _ := provision.DiskOf(j.env, dir); disk.UUID != "" {
			i := slices.IndexFunc(services, func(s host.Service) bool { return s.Kind == "cs" && s.Dir == dir })
			if i >= 0 && !disk.Mounted() {
				id.Server = uint32(services[i].ID)
			}
			advice = fmt.Sprintf(`run "pstorage disk remove %d"`, id.Server)
		}
		if slices.ContainsFunc(status.CS, func(c views.CS) bool { return c.ID == id.Server && c.Status == "dropped" }) {
			return admin.Errorf(admin.Refused, "%s contains chunk server %d, which was removed from the cluster; %s, and repeat this command",
				dir, id.Server, advice)
		}
	}
	return err
}

// checkKey refuses a disk key that is not the cluster's current one, because the host would encrypt
// its disks with it. A member may be in the middle of a rotation, which stat reports.
func (j *joiner) checkKey(ctx context.Context) error {
	store := diskkey.Of(j.env, j.env.Cluster)
	if !store.Exists() || j.isMember() || inHA(ctx, j.env) {
		return nil
	}
	known, err := j.env.Admin().DiskKeys(ctx)
	if err != nil {
		return err
	}
	if len(known) == 0 {
		j.env.Warn([]string{"the cluster knows no disk key, but this host encrypts its disks with the key in " + store.Path()})
		return nil
	}
	keys, err := store.Keys(ctx)
	if err != nil {
		return admin.Errorf(admin.Refused, "cannot tell whether %s has the cluster's disk key: %v", store.Path(), err)
	}
	switch i := slices.IndexFunc(known, func(k admin.DiskKey) bool { return k.ID == keys[0].ID() }); {
	case i < 0:
		return admin.Errorf(admin.Refused, `this host's disk key, %v, is not the cluster's; save it with "pstorage disk-key export OLD-FILE", `+
			`and run "pstorage disk-key import --force FILE" with the cluster's exported key`, keys[0])
	case known[i].Generation < known[0].Generation:
		return admin.Errorf(admin.Refused, `this host has %v of the disk key, but the cluster has generation %d; `+
			`run "pstorage disk-key import FILE" with the cluster's exported key`, keys[0], known[0].Generation)
	}
	return nil
}
