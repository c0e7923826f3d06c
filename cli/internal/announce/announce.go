// Package announce reports a disk that its host cannot mount to the cluster, so that stat names it.
// No server of the cluster needs to run on the host.
package announce

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/host"
	"pstorage/cli/provision"
	"pstorage/cs/smart"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// maxReason keeps a report within the leader's limit.
	maxReason = 1000
	interval  = 5 * time.Second
)

// Unmounted repeats the report until the context ends, after which the leader forgets it. The name
// is the disk's mount point, or else its device.
func Unmounted(ctx context.Context, outer *cmdutil.Env, cluster, name string, failure error) {
	env := provision.Detached(outer, io.Discard)
	env.Cluster, env.Timeout = cluster, interval
	if cluster == outer.Cluster {
		env.Servers = outer.Servers
	}
	defer env.Close()
	reason := failure.Error()
	if errors.Is(failure, diskkey.ErrCommand) { // its output stays on the host, because it may have secrets
		reason = diskkey.ErrCommand.Error() + `; run "pstorage disk-key status" on the host for the reason`
	}
	disk := &metapb.UnmountedDisk{Mount: name, Reason: strings.ToValidUTF8(reason[:min(len(reason), maxReason)], "")}
	services, _ := host.ReadServices(env.Layout()) // they only add detail
	for _, s := range services {
		if host.Within(s.Dir, name) {
			kind := map[string]smart.Use{"cs": smart.Chunks, "mds": smart.Metadata}[s.Kind]
			disk.Uses = append(disk.Uses, &metapb.DiskUse{Kind: string(kind), Server: s.ID})
		}
	}
	hostName, _ := os.Hostname()
	in := &metapb.ReportDisksRequest{Host: hostName, Daemon: "unlock " + name, Unmounted: []*metapb.UnmountedDisk{disk}}
	for ctx.Err() == nil {
		_ = env.Admin().Call(ctx, func(ctx context.Context, conn *admin.Conn) error { // the cluster may be waiting for this disk
			_, err := metapb.NewDisksClient(conn.Client).ReportDisks(ctx, in)
			return err
		})
		retry.Wait(ctx.Done(), interval)
	}
}
