package agent

import (
	"context"

	"pstorage/meta/hapb"
)

// Part is a part of a resource on this node. Its methods are called by one goroutine, except for
// Suspend.
type Part interface {
	// Start starts the part. It returns when the part works: what needs it is started next. After
	// Suspend it resumes the part. If it fails, Stop is called later.
	Start(ctx context.Context) error
	// Stop stops the part, and returns when nothing of it is left. Without force it fails if the
	// part cannot end in order before ctx ends, and Start may be called again. With force, requests
	// of clients may fail. Stopping a part that does not run is no error.
	Stop(ctx context.Context, force bool) error
	// Suspend is called when the node has lost its lease, after ctx of a call that is under way has
	// ended. From then on the part answers no client, and tells none why. It does not wait, and may
	// be called at any time.
	Suspend()
}

// Preparer is a Part that can do something beforehand, while another node still serves the
// resource.
type Preparer interface {
	Prepare(ctx context.Context) error
}

// Quiescer is a Part that can finish the requests of clients and take no new ones. Then another
// node can go on with it after a shorter pause.
type Quiescer interface {
	Quiesce(ctx context.Context) error
	// Resume takes requests again, if the part does not: the resource stays.
	Resume()
}

// Aborter is a Part that others may wait for while it is suspended, as programs do for a disk.
type Aborter interface {
	// Abort is called before the parts of a resource are stopped by force. If the part is
	// suspended, it lets everything fail that waits for it.
	Abort(ctx context.Context) error
}

// Widener is a Part that can become another one that includes it, without being stopped.
type Widener interface {
	// Widen reports whether the part has become p. Start is called next.
	Widen(p *hapb.Part) bool
}

// Checker is a Part that may stop working by itself.
type Checker interface {
	Check(ctx context.Context) error
}

// Impaired is the error of a Check after which the resource still serves some of its clients.
type Impaired struct{ Err error }

func (e Impaired) Error() string { return e.Err.Error() }

// Connected is a Part that knows which clients are connected, as "LOCAL REMOTE". Clients may be
// called at any time.
type Connected interface {
	Clients() []string
}

// Context says which resource a part belongs to.
type Context struct {
	Resource   string
	Generation uint64
	From       string   // the node that had the resource before; empty: none
	Addresses  []string // of the resource
	Clients    []string // that were connected to them when another node served it
	Probe      []string // those of its IP addresses that another machine may have
}

// Maker makes the parts of resources that this node supports.
type Maker func(of Context, p *hapb.Part) (Part, error)
