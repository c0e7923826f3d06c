package provision

import (
	"fmt"
	"os"

	"pstorage/cli/cmdutil"
	"pstorage/cs/drive"
	"pstorage/meta/discovery"
)

// ThisOwner returns what this host records on the disks that it mounts.
func ThisOwner(env *cmdutil.Env) (drive.Owner, error) {
	id, err := discovery.MachineID(env.Layout())
	if err != nil {
		return drive.Owner{}, fmt.Errorf("cannot get this host's identity: %w", err)
	}
	name, _ := os.Hostname() // the ID suffices
	return drive.Owner{ID: id, Name: name}, nil
}

// ownedHere reports whether the volume records that this installation has mounted it last.
func (h Holdings) ownedHere(env *cmdutil.Env) bool {
	if h.owner.ID == "" {
		return false
	}
	me, _ := ThisOwner(env) // then it owns nothing
	return h.owner.ID == me.ID
}

// ownedElsewhere is also true for an earlier installation of this host. Nothing tells that from
// another machine with the same name.
func (h Holdings) ownedElsewhere(env *cmdutil.Env) bool {
	return h.owner.ID != "" && !h.ownedHere(env)
}

// lastHost names the host that may still have the volume mounted.
func (h Holdings) lastHost() string {
	if h.owner.ID == "" {
		return "its last host"
	}
	return h.owner.String()
}
