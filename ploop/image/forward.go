package image

import (
	"sync"

	"pstorage/blockstore/block"
)

// A file may be a device itself, which serves many requests at a time. Then reads and writes of
// clusters that have their place go straight there, in batches as they come, and no goroutine waits
// for them. Everything else is done by jobs.

// server is a File that is a device too.
type server interface {
	Submit(batch []*block.Request)
}

// forwarded is a request on its way to the file that has its cluster. It holds the cluster's stripe
// until it is back.
type forwarded struct {
	block.Request
	original *block.Request
	stripe   *sync.RWMutex
}

var forwardedPool = sync.Pool{New: func() any { return new(forwarded) }}

// outgoing is what one file gets of a batch.
type outgoing struct {
	file  server
	batch []*block.Request
}

// forward passes a request on, and reports whether it could. It waits for nothing.
func (d *Disk) forward(r *block.Request, out *[]outgoing) bool {
	cluster := r.Offset / d.cluster
	if r.Op != block.Read && r.Op != block.Write || r.Offset%d.cluster+r.Length > d.cluster || d.leased.Load() == nil {
		return false
	}
	s := &d.stripes[cluster%stripes]
	if !s.TryRLock() {
		return false
	}
	file, place := d.serverOf(r, cluster)
	if file == nil {
		s.RUnlock()
		return false
	}
	if r.Op == block.Write {
		d.bitmaps.mark(r.Offset, r.Length)
	}
	f := forwardedPool.Get().(*forwarded)
	f.original, f.stripe = r, s
	f.Request = block.Request{Op: r.Op, Flags: r.Flags, Offset: place + r.Offset%d.cluster, Length: r.Length, Data: r.Data, Buffer: r.Buffer,
		Team: block.TeamOf(r), Done: forwarder{d}, Owner: f}
	for i := range *out {
		if (*out)[i].file == file {
			(*out)[i].batch = append((*out)[i].batch, &f.Request)
			return true
		}
	}
	*out = append(*out, outgoing{file, []*block.Request{&f.Request}})
	return true
}

// serverOf returns the file that can serve a request, and where it has the cluster; nil: there is
// none. The caller has the cluster's stripe.
func (d *Disk) serverOf(r *block.Request, cluster int64) (server, int64) {
	l, place, found := d.find(cluster, 0)
	if !found || r.Offset+r.Length > l.head.Size {
		return nil, 0
	}
	if r.Op == block.Write && (d.untouched.Load() || l != d.top() || d.lower != nil || d.failed.Load() != nil || d.durable(r) && !d.settled(cluster)) {
		return nil, 0
	}
	file, _ := l.file.(server)
	return file, place
}

// settled reports whether the table on disk names a cluster's place, so that a write there is
// durable when its data are.
func (d *Disk) settled(cluster int64) bool { return d.top().raw || d.table.settled(cluster) }

// forwarder takes forwarded requests back.
type forwarder struct{ disk *Disk }

// Complete implements block.Completer.
func (f forwarder) Complete(batch []*block.Request) {
	originals := make([]*block.Request, len(batch))
	for i, r := range batch {
		back := r.Owner.(*forwarded)
		originals[i] = back.original
		originals[i].Err = deviceError(r.Err)
		back.stripe.RUnlock()
		*back = forwarded{}
		forwardedPool.Put(back)
	}
	block.CompleteAll(originals)
	f.disk.inFlight.Add(-len(originals))
}
