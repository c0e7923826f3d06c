package blockstore

import (
	"context"
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/blockstore/block"
	"pstorage/cs/wire/access"
	"pstorage/meta/metapb"
)

// sharing is what a volume keeps for a front end that accepts forwarded requests
// (OpenOptions.Forwards).
type sharing struct {
	info      atomic.Pointer[metapb.FileInfo]
	confirmed atomic.Uint64 // revision of the attachments
	watchers  block.Watchers
}

// RouteOf returns the holder to which a front end may forward, if an error of Open names one.
func RouteOf(err error) *metapb.Route {
	for _, detail := range status.Convert(err).Details() {
		if route, ok := detail.(*metapb.Route); ok && route.File != nil {
			return route
		}
	}
	return nil
}

// ConfirmRoutes tells the leader that this process still forwards along some routes. It returns the
// files whose routes the leader has confirmed. Open finds out about the others.
func (c *Client) ConfirmRoutes(ctx context.Context, routes []*metapb.Route) (unchanged map[uint64]bool) {
	req := &metapb.RenewRequest{Client: c.me}
	for _, r := range routes {
		if f := r.File; r.Renewable {
			req.Forwarded = append(req.Forwarded, &metapb.Forwarded{File: f.Id, Epoch: f.Epoch, Attachments: f.Sharing.GetRevision(), Size: f.Size, Losses: f.Losses})
		}
	}
	if len(req.Forwarded) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	rep, _ := c.meta.Renew(ctx, req) // a failure confirms nothing
	unchanged = map[uint64]bool{}
	for _, file := range rep.GetUnchanged() {
		unchanged[file] = true
	}
	return unchanged
}

// explainRefusal wraps an error of Open. It adds block.ErrDetached if attachments are the reason.
func explainRefusal(path string, err error) error {
	refusal := status.Convert(err)
	for _, detail := range refusal.Details() {
		if _, ok := detail.(*metapb.HostName); ok {
			return barred{refusal}
		}
	}
	return fmt.Errorf("open %s: %w", path, err)
}

// barred is block.ErrDetached with the leader's explanation.
type barred struct{ status *status.Status }

func (b barred) Error() string   { return b.status.Message() }
func (b barred) Unwrap() []error { return []error{block.ErrDetached, b.status.Err()} }

// Self returns how the client names itself to the metadata servers.
func (c *Client) Self() *metapb.Client { return proto.CloneOf(c.me) }

// Guard returns the guard that protects the client's data connections.
func (c *Client) Guard() *access.Guard { return c.guard }

// SetForwardAddress publishes the address at which this process accepts forwarded requests.
func (c *Client) SetForwardAddress(address string) {
	c.forwardAddress.Store(address)
	c.renewSoon()
}

// Info returns the file's description from the last grant or renewal. It must not be changed.
func (v *Volume) Info() *metapb.FileInfo { return v.sharing.info.Load() }

// OnSharing has f called after each renewal of a volume that has attachments or forwarders, and
// after its host was detached, until stop is called. f must not block.
func (v *Volume) OnSharing(f func()) (stop func()) { return v.sharing.watchers.Add(f) }

// ConfirmAttachments tells the leader that no request of a host that was detached up to a revision
// is in flight, or will be accepted (R19confirm).
func (v *Volume) ConfirmAttachments(revision uint64) {
	if v.sharing.confirmed.Load() < revision {
		raiseTo(&v.sharing.confirmed, revision)
		v.c.renewSoon()
	}
}

// confirmedAttachments returns the value for metapb.Held.
func (v *Volume) confirmedAttachments() *uint64 {
	if !v.opt.Forwards {
		return nil
	}
	return new(v.sharing.confirmed.Load())
}

// hearSharing takes the description from a renewal. A deposed leader cannot answer one, so the
// revision never falls.
func (v *Volume) hearSharing(info *metapb.FileInfo) {
	if v.sharing.info.Store(info); info.Sharing != nil {
		v.sharing.watchers.Tell()
	}
}

// revoke ends the lease of a volume whose host was detached, and gives it back so that the next
// holder need not wait for it to expire.
func (v *Volume) revoke() {
	v.loseLease("this host was detached from the volume")
	v.c.wg.Go(func() {
		ctx, cancel := context.WithTimeout(v.c.ctx, rpcTimeout)
		defer cancel()
		_, _ = v.c.meta.CloseFile(ctx, &metapb.CloseFileRequest{Client: v.c.me, File: v.file, Epoch: v.epoch}) // otherwise it expires
		v.sharing.watchers.Tell()
	})
}
