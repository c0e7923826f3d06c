package admin

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/meta/metapb"
)

const (
	// holdTries is how often an operation tries to open idle volumes without gaining one. Other
	// clients may open and close them meanwhile.
	holdTries = 4
	// holdTimeout limits the opening of one volume, as another client may have opened it by now.
	holdTimeout = 10 * time.Second
	// holdGrace is how long an operation keeps a volume that another client needs. It must be well
	// below the 12 s that a front end tries to open it.
	holdGrace = 4 * time.Second
)

// errContended means that other clients won each race for an idle volume.
var errContended = errors.New("other clients keep opening and closing the volume; try again")

// holder opens idle volumes for requests that need a client to have them open. That also makes sure
// that no earlier client can still write to them, and leaves nothing for the next one to reconcile.
// If its chunks are unavailable, it gives way to a guest, whose requests can wait for them.
type holder struct {
	c       *Client
	clients []*blockstore.Client
	opened  map[string]*atomic.Bool // by path; set once the volume is given up to another client
	wanted  func()                  // called when another client needs one of the volumes; may be nil
}

// do repeats a request that fails because volumes are idle, after it has opened them. The
// clients of a large group may close one volume after the other, so that can take many rounds.
func (h *holder) do(ctx context.Context, request func() error) error {
	for tries := 0; tries < holdTries; {
		err := request()
		idle := idleVolumes(err)
		if len(idle) == 0 {
			return err
		}
		before := len(h.opened)
		if err = h.open(ctx, idle); len(h.opened) == before {
			tries++
		}
		if taken := status.Code(err) == codes.Unavailable || errors.Is(err, context.DeadlineExceeded); err != nil && !taken {
			return err
		}
	}
	return errContended
}

func (h *holder) open(ctx context.Context, paths []string) error {
	client, err := h.c.BlockClient()
	if err != nil {
		return err
	}
	h.clients = append(h.clients, client)
	if h.opened == nil {
		h.opened = map[string]*atomic.Bool{}
	}
	for _, path := range paths {
		if gaveWay := h.opened[path]; gaveWay != nil && gaveWay.Load() {
			return errContended
		}
		opening, cancel := context.WithTimeout(ctx, holdTimeout)
		volume, err := client.Open(opening, path, blockstore.OpenOptions{ReadOnly: true})
		cancel()
		if err != nil {
			return err
		}
		h.opened[path] = giveWayWhenWanted(volume)
		if h.wanted != nil {
			volume.OnWanted(h.wanted)
		}
	}
	return nil
}

// giveWayWhenWanted gives a volume up if it is still open holdGrace after another client has asked
// for it. The result is set then.
func giveWayWhenWanted(volume *blockstore.Volume) *atomic.Bool {
	gaveWay := new(atomic.Bool)
	volume.OnWanted(func() {
		time.AfterFunc(holdGrace, func() {
			gaveWay.Store(true)
			_ = volume.Abandon() // the next holder reconciles it
		})
	})
	return gaveWay
}

// release closes the volumes that were opened.
func (h *holder) release() (err error) {
	for _, client := range h.clients {
		err = errors.Join(err, client.Close())
	}
	h.clients, h.opened = nil, nil
	return err
}

// idleVolumes returns the volumes that no client has open, according to an error.
func idleVolumes(err error) []string {
	for _, d := range status.Convert(err).Details() {
		if n, ok := d.(*metapb.NoHolder); ok {
			return n.GetPaths()
		}
	}
	return nil
}
