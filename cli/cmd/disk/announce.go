package disk

import (
	"context"
	"io"
	"os"
	"strings"
	"sync"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/provision"
	"pstorage/cs/smart"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// maxReason keeps a report within the leader's limit.
const maxReason = 1000

// announcer reports the disks that cannot be mounted to their clusters, so that stat names them.
// Unlocking never waits for it.
type announcer struct {
	env     *cmdutil.Env
	cancel  func() // nil: nothing is being reported
	running sync.WaitGroup
}

// announce replaces the disks that are reported. The leader forgets those that no longer are.
func (a *announcer) announce(ctx context.Context, failed map[provision.Disk]error) {
	a.stop()
	ctx, a.cancel = context.WithCancel(ctx)
	for d, reason := range failed {
		a.running.Go(func() { a.repeat(ctx, d, reason.Error()) })
	}
}

func (a *announcer) stop() {
	if a.cancel != nil {
		a.cancel()
	}
	a.running.Wait()
}

func (a *announcer) repeat(ctx context.Context, d provision.Disk, reason string) {
	env := provision.Detached(a.env, io.Discard)
	env.Cluster, env.Timeout = d.Cluster, unlockInterval
	defer env.Close()
	disk := &metapb.UnmountedDisk{Mount: d.Mount, Reason: strings.ToValidUTF8(reason[:min(len(reason), maxReason)], "")}
	services, _ := host.ReadServices(env.Layout()) // they only add detail
	for _, s := range services {
		if host.Within(s.Dir, d.Mount) {
			kind := map[string]smart.Use{"cs": smart.Chunks, "mds": smart.Metadata}[s.Kind]
			disk.Uses = append(disk.Uses, &metapb.DiskUse{Kind: string(kind), Server: s.ID})
		}
	}
	name, _ := os.Hostname()
	in := &metapb.ReportDisksRequest{Host: name, Daemon: "unlock " + d.Mount, Unmounted: []*metapb.UnmountedDisk{disk}}
	for ctx.Err() == nil {
		_ = env.Admin().Call(ctx, func(ctx context.Context, conn *admin.Conn) error { // the cluster may be waiting for this disk
			_, err := metapb.NewDisksClient(conn.Client).ReportDisks(ctx, in)
			return err
		})
		retry.Wait(ctx.Done(), unlockInterval)
	}
}
