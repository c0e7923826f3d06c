package volume

import (
	"context"
	"fmt"

	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
	"pstorage/meta/topology"
)

// WarnOfWaits warns if writes to a volume, or to the volumes in a folder, have to wait with the
// current attributes: for more chunk servers, or for further replicas. Otherwise only the log of
// the client that serves the volume would say so. It does not warn about a cluster without chunk
// servers, which is still being set up.
func WarnOfWaits(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, file *metapb.FileInfo) {
	reply, err := meta.Status(ctx, &metapb.StatusRequest{})
	if err != nil || len(reply.GetServers()) == 0 {
		return // the command itself has succeeded
	}
	least, domain := file.GetEffective().GetReplicasMin(), file.GetEffective().GetFailureDomain()
	if reply.GetConfig()["mds.alloc.strict_failure_domain"] == "0" {
		domain = topology.Disk
	}
	var up []topology.Place
	for _, s := range reply.GetServers() {
		if s.GetState() == metapb.Server_ACTIVE && !s.GetReleasing() {
			up = append(up, topology.Place{Server: s.GetId(), Host: s.GetHost(), Location: s.GetLocation()})
		}
	}
	switch places := topology.Spread(domain, up); {
	case places < int(least):
		fmt.Fprintf(env.Err, "warning: writes wait: they need %d copies, each on another %s, and chunk servers are up on %d (add some, or change replicas or failure-domain with set-attr)\n", least, domain, places)
	case file.GetUnwritableChunks() > 0:
		fmt.Fprintf(env.Err, "warning: writes to %d chunks wait until these have %d copies: a lower MIN (set-attr replicas=NORM:MIN) lets them go on at once\n", file.GetUnwritableChunks(), least)
	}
}
