package admin

import (
	"context"
	"slices"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

const (
	// firstMergePoll and lastMergePoll limit the pauses of a request that waits for a merge.
	firstMergePoll = 50 * time.Millisecond
	lastMergePoll  = 2 * time.Second
)

// ListPending lists the data at or below a name that cannot be freed yet: deferred deletions, and
// levels that are being merged. The name can be that of a deleted volume.
func (c *Client) ListPending(ctx context.Context, name string) ([]views.Pending, error) {
	reply, err := c.listPending(ctx, NamespacePath(name))
	return views.NewPending(reply), c.Explain("list pending deletions", err)
}

func (c *Client) listPending(ctx context.Context, path string) (*metapb.ListPendingReply, error) {
	return callMetaOnce(ctx, c, metapb.MetaClient.ListPending, &metapb.ListPendingRequest{Path: path})
}

// isTooDeep reports whether a request was refused because a chain of parents is too long.
func isTooDeep(err error) bool {
	_, is := detailOf[*metapb.TooDeep](err)
	return is
}

// whenShortened repeats a request that was refused for the length of a chain, while the leader is
// shortening one. It gives up if that has been blocked for Config.Timeout.
func (c *Client) whenShortened(ctx context.Context, request func() error) error {
	moving, notified := time.Now(), false
	for backoff := retry.NewBackoff(firstMergePoll, lastMergePoll); ; {
		reply, err := c.listPending(ctx, "")
		if err != nil {
			return err
		}
		merges := slices.DeleteFunc(reply.GetConsolidations(), func(m *metapb.Consolidation) bool { return m.Depth <= fsm.DeepChain })
		if err := request(); !isTooDeep(err) || len(merges) == 0 {
			return err
		}
		if slices.ContainsFunc(merges, func(m *metapb.Consolidation) bool { return m.Blocked == "" }) {
			moving = time.Now()
		} else if time.Since(moving) >= c.config.Timeout {
			return Errorf(Unavailable, "the chain of parents is too long, and the levels of %s cannot be merged: %s", merges[0].Path[1:], merges[0].Blocked)
		}
		pause := backoff.NextBackOff()
		if pause == lastMergePoll && !notified {
			notified = true
			c.notify(Info, "waiting until the levels of %s are merged (see pstorage ls --pending)", merges[0].Path[1:])
		}
		if err := retry.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// remove removes a volume. If data stays behind, and the volume's last client did not close it,
// the volume is opened and closed first.
func (c *Client) remove(ctx context.Context, request *metapb.RemoveRequest) error {
	h := holder{c: c}
	defer h.release()
	return h.do(ctx, func() (err error) {
		if err = h.release(); err == nil {
			_, err = callMeta(ctx, c, metapb.MetaClient.Remove, request)
		}
		return err
	})
}
